package layers

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
)

// writeLayers creates the layers that "|" separates. Their words are DIR/, FILE=TEXT, LINK>TARGET, HARDLINK+TARGET and FIFO!.
func writeLayers(t *testing.T, text string) (files []string) {
	dir := t.TempDir()
	for i, layer := range strings.Split(text, "|") {
		var data bytes.Buffer
		w := tar.NewWriter(&data)
		for word := range strings.FieldsSeq(layer) {
			name, content, _ := strings.Cut(word, "=")
			header := &tar.Header{Name: name, Size: int64(len(content))}
			for mark, kind := range map[string]byte{">": tar.TypeSymlink, "+": tar.TypeLink, "!": tar.TypeFifo} {
				if name, target, found := strings.Cut(word, mark); found {
					header = &tar.Header{Name: name, Linkname: target, Typeflag: kind}
				}
			}
			w.WriteHeader(header)
			w.Write([]byte(content))
		}
		w.Close()
		files = append(files, filepath.Join(dir, fmt.Sprint(i)))
		if err := os.WriteFile(files[i], data.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

func describeApp(t *testing.T, layers string) string {
	entries, err := Flatten(writeLayers(t, layers), "/app")
	if err != nil {
		return err.Error()
	}
	var text strings.Builder
	for _, e := range entries {
		text.WriteString(" " + e.Name + "=" + e.Target)
		if e.Open == nil {
			continue
		}
		if err := copyContent(&text, e); err != nil {
			t.Fatal(err)
		}
	}
	return strings.TrimSpace(text.String())
}

func TestFlatten(t *testing.T) {
	for name, c := range map[string]struct{ layers, want string }{
		"changed file":            {"app/a=1 app/b=2 apple=3 | app/ app/a=4", "a=4 b=2"},
		"deleted directory":       {"app/d/a=1 app/b=2 | app/.wh.d", "b=2"},
		"opaque directory":        {"app/d/a=1 | app/d/-b=2 app/d/.wh..wh..opq", "d/-b=2"},
		"link replaces directory": {"app/d/a=1 | app/d>e", "d=e"},
		"directory replaces file": {"app/d=1 | app/d/ app/d/a=2", "d/a=2"},
		"hard link from outside":  {"tmp/a=1 app/b+tmp/a | tmp/a=2", "b=1"},
		"pipe outside":            {"tmp/p! app/a=1", "a=1"},
		"pipe inside":             {"app/p!", `"p": is not a regular file or symbolic link`},
	} {
		t.Run(name, func(t *testing.T) {
			if got := describeApp(t, c.layers); got != c.want {
				t.Errorf("files = %s, want %s", got, c.want)
			}
		})
	}
}

func FuzzFlattenReturnsLocalNames(f *testing.F) {
	f.Add("app/../a=1 app/b+a app/c>/ | app/.wh.b app/c/d=2")
	f.Fuzz(func(t *testing.T, layers string) {
		entries, _ := Flatten(writeLayers(t, layers), "/app")
		for _, e := range entries {
			if !filepath.IsLocal(e.Name) {
				t.Errorf("name = %q, want one inside the directory", e.Name)
			}
		}
	})
}

func TestCacheRetainsOnlyTheLastBuild(t *testing.T) {
	cache := Cache(t.TempDir())
	files := writeLayers(t, "a | b | c")
	for _, build := range [][]string{files[:2], files[1:]} {
		if err := cache.Retain(build); err != nil {
			t.Fatal(err)
		}
	}
	left, _ := os.ReadDir(string(cache))
	if got, want := fmt.Sprint(left), "[- 1 - 2]"; got != want {
		t.Errorf("cache = %s, want %s", got, want)
	}
}

func TestFingerprintChangesWithAnEntry(t *testing.T) {
	seen := map[string]string{}
	for name, e := range map[string]archive.Entry{
		"text": archive.Text("a", "1"), "other text": archive.Text("a", "2"), "other name": archive.Text("b", "1"),
		"stored": {Name: "a", ContentID: "1"}, "other layer": {Name: "a", ContentID: "2"}, "program": {Name: "a", ContentID: "1", Kind: archive.Executable},
		"link": {Name: "a", Kind: archive.Link, Target: "b"}, "other link": {Name: "a", Kind: archive.Link, Target: "c"},
	} {
		t.Run(name, func(t *testing.T) {
			sum, err := Fingerprint([]archive.Entry{e})
			if err != nil {
				t.Fatal(err)
			}
			if seen[sum] != "" {
				t.Errorf("fingerprint = that of %s, want another", seen[sum])
			}
			seen[sum] = name
		})
	}
}
