package host_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// entries packs headers as they are; a regular file holds "x".
func entries(t testing.TB, headers ...tar.Header) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, h := range headers {
		if h.Mode == 0 {
			h.Mode = 0o644
		}
		if h.Typeflag == tar.TypeReg && h.Size == 0 {
			h.Size = 1
		}
		check(t, w.WriteHeader(&h))
		if h.Typeflag == tar.TypeReg {
			_, err := w.Write(make([]byte, h.Size))
			check(t, err)
		}
	}
	check(t, w.Close())
	return out.Bytes()
}

func TestHostileArchivesAreRefusedAndLeaveNothingAnywhere(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := func(name string) tar.Header { return tar.Header{Typeflag: tar.TypeReg, Name: name} }
	link := func(name, to string) tar.Header {
		return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to}
	}
	setuid, sparse := file("su"), file("bomb")
	setuid.Mode = 0o4755
	sparse.PAXRecords = map[string]string{"XXX.sparse.realsize": "99999999999"} // the writer knows better than to write it
	outside := n.path("/outside")
	corpus := map[string]struct {
		archive []byte
		says    string
	}{
		"absolute":       {entries(t, file("good"), file(outside)), "absolute"},
		"up":             {entries(t, file("good"), file("../../outside")), `".."`},
		"link-written":   {entries(t, link("out", "../.."), file("out/outside")), "not a directory"},
		"link-out":       {entries(t, file("good"), link("out", "../../outside")), "outside"},
		"hard-link":      {entries(t, file("good"), tar.Header{Typeflag: tar.TypeLink, Name: "hard", Linkname: "/etc/hostname"}), "hard link"},
		"twice":          {entries(t, file("a"), file("./a")), "twice"},
		"case-twin":      {entries(t, file("a"), file("A")), "only in case"},
		"device":         {entries(t, tar.Header{Typeflag: tar.TypeBlock, Name: "sda", Devmajor: 8}), "device"},
		"set-user-id":    {entries(t, file("good"), setuid), "set-user-id"},
		"bomb":           {bytes.ReplaceAll(entries(t, sparse), []byte("XXX.sparse"), []byte("GNU.sparse")), "sparse"},
		"cut-off":        {entries(t, file("good"), tar.Header{Typeflag: tar.TypeReg, Name: "big", Size: 4096})[:2048], "larger than announced"},
		"dot-and-inside": {entries(t, file("./x"), file("a/b"), link("a/up", "../x"), link("l", "a")), ""},
	}
	var resources []schema.Resource
	for _, name := range slices.Sorted(maps.Keys(corpus)) {
		source, digest := n.pushTar(corpus[name].archive)
		resources = append(resources, schema.Resource{ID: "m/" + name, Type: schema.TypeArchive, Path: "/srv/" + name, Source: source, Digest: digest})
	}
	if outcome, cause := n.apply(resources...); outcome != host.OutcomeFailed {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	for name, c := range corpus {
		if r := n.phase("m/" + name); c.says == "" && r.Phase != host.PhaseApplied || c.says != "" && (r.Phase != host.PhaseFailed || !strings.Contains(r.Message, c.says)) {
			t.Errorf("%s is reported as %+v", name, r)
		}
	}
	if _, err := os.Lstat(outside); err == nil {
		t.Error("something was written outside")
	}
	if left := names(t, filepath.Join(n.layout.State, "staging")); left != "" {
		t.Errorf("left of the download: %s", left)
	}
	var there []string
	check(t, filepath.WalkDir(n.path("/srv"), func(name string, d fs.DirEntry, err error) error {
		if strings.HasPrefix(d.Name(), ".dot-and-inside.") {
			return fs.SkipDir
		}
		there = append(there, filepath.Base(name))
		return err
	}))
	if got := fmt.Sprint(there); got != "[srv dot-and-inside]" {
		t.Errorf("there is %s", got)
	}
	if got := n.read("/srv/dot-and-inside/a/up"); got != "\x00" {
		t.Errorf("an inner link leads to %q", got)
	}
}
