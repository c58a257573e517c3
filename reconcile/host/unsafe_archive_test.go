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

// tarFromHeaders returns a tar archive with the given headers. Regular files are filled with zeros.
func tarFromHeaders(t testing.TB, headers ...tar.Header) []byte {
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

func TestUnsafeArchivesAreRejectedWithoutLeftovers(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := func(name string) tar.Header { return tar.Header{Typeflag: tar.TypeReg, Name: name} }
	link := func(name, to string) tar.Header {
		return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to}
	}
	setuid, sparse := file("su"), file("bomb")
	setuid.Mode = 0o4755
	sparse.PAXRecords = map[string]string{"XXX.sparse.realsize": "99999999999"} // tar.Writer drops GNU.sparse keys, so XXX is patched to GNU below
	outside := n.localPath("/outside")
	corpus := map[string]struct {
		archive   []byte
		wantError string
	}{
		"absolute":       {tarFromHeaders(t, file("good"), file(outside)), "absolute"},
		"up":             {tarFromHeaders(t, file("good"), file("../../outside")), `".."`},
		"link-written":   {tarFromHeaders(t, link("out", "../.."), file("out/outside")), "not a directory"},
		"link-out":       {tarFromHeaders(t, file("good"), link("out", "../../outside")), "outside"},
		"hard-link":      {tarFromHeaders(t, file("good"), tar.Header{Typeflag: tar.TypeLink, Name: "hard", Linkname: "/etc/hostname"}), "hard link"},
		"twice":          {tarFromHeaders(t, file("a"), file("./a")), "twice"},
		"case-twin":      {tarFromHeaders(t, file("a"), file("A")), "only in case"},
		"device":         {tarFromHeaders(t, tar.Header{Typeflag: tar.TypeBlock, Name: "sda", Devmajor: 8}), "device"},
		"set-user-id":    {tarFromHeaders(t, file("good"), setuid), "set-user-id"},
		"bomb":           {bytes.ReplaceAll(tarFromHeaders(t, sparse), []byte("XXX.sparse"), []byte("GNU.sparse")), "sparse"},
		"cut-off":        {tarFromHeaders(t, file("good"), tar.Header{Typeflag: tar.TypeReg, Name: "big", Size: 4096})[:2048], "declared size"},
		"dot-and-inside": {tarFromHeaders(t, file("./x"), file("a/b"), link("a/up", "../x"), link("l", "a")), ""},
	}
	var resources []schema.Resource
	for _, name := range slices.Sorted(maps.Keys(corpus)) {
		source, digest := n.pushTar(corpus[name].archive)
		resources = append(resources, schema.Resource{ID: "m/" + name, Type: schema.TypeArchive, Path: "/srv/" + name, Source: source, Digest: digest})
	}
	if outcome, cause := n.apply(resources...); outcome != host.OutcomeFailed {
		t.Errorf("outcome = %s (%s), want failed", outcome, cause)
	}
	for name, c := range corpus {
		r := n.resourceStatus("m/" + name)
		if (c.wantError == "" && r.Phase != host.PhaseApplied) ||
			(c.wantError != "" && (r.Phase != host.PhaseFailed || !strings.Contains(r.Message, c.wantError))) {
			t.Errorf("%s: status = %+v, want error %q", name, r, c.wantError)
		}
	}
	if _, err := os.Lstat(outside); err == nil {
		t.Error("an archive wrote outside its directory")
	}
	if left := listDirectory(t, filepath.Join(n.layout.State, "staging")); left != "" {
		t.Errorf("leftover downloads: %s", left)
	}
	var found []string
	check(t, filepath.WalkDir(n.localPath("/srv"), func(name string, d fs.DirEntry, err error) error {
		if strings.HasPrefix(d.Name(), ".dot-and-inside.") {
			return fs.SkipDir
		}
		found = append(found, filepath.Base(name))
		return err
	}))
	if got := fmt.Sprint(found); got != "[srv dot-and-inside]" {
		t.Errorf("files = %s, want only the valid archive", got)
	}
	if got := n.readFile("/srv/dot-and-inside/a/up"); got != "\x00" {
		t.Errorf("content behind the internal link = %q, want one zero byte", got)
	}
}
