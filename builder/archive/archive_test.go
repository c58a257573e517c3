package archive_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.RunChildIfRequested(map[string]func(args ...string) error{"pack": packDirectory})
	goleak.VerifyTestMain(m)
}

func executableEntry(name, text string) archive.Entry {
	e := archive.Text(name, text)
	e.Kind = archive.Executable
	return e
}

func linkEntry(name, target string) archive.Entry {
	return archive.Entry{Name: name, Kind: archive.Link, Target: target}
}

// sampleEntries covers every entry kind, names that are easy to sort wrongly, a name and a link target too
// long for ustar, and a non-ASCII name.
func sampleEntries() []archive.Entry {
	long := strings.Repeat("long/", 40) + strings.Repeat("n", 120)
	return []archive.Entry{
		archive.Text("a.txt", "a"), archive.Text("a/x", "x"), archive.Text("a-b", "ab"), executableEntry("bin/run", "#!/bin/sh\n"),
		linkEntry("bin/link", "../a/x"), linkEntry("dangling", "nowhere"), archive.Text(long, "deep"), linkEntry("l", long),
		archive.Text("zz/\u00fcml\u00e4ut", "utf-8"), {Name: "empty", Kind: archive.Directory}, archive.Text("none", ""),
	}
}

func mustPack(t testing.TB, entries []archive.Entry) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := archive.Pack(&b, entries); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func hexDigest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// goldenSample is the digest of sampleEntries. It must never change, or unchanged modules would be
// redeployed.
const goldenSample = "5961173dfa5bd04db870073680d787b214e42ad494858448e071b57e8e9ad6c9"

func TestPackGoldenDigest(t *testing.T) {
	t.Parallel()
	if got := hexDigest(mustPack(t, sampleEntries())); got != goldenSample {
		t.Errorf("digest %s, want %s", got, goldenSample)
	}
}

func TestPackSortsEntries(t *testing.T) {
	t.Parallel()
	want := mustPack(t, sampleEntries())
	for range 20 {
		shuffled := sampleEntries()
		rand.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		if !bytes.Equal(mustPack(t, shuffled), want) {
			t.Fatal("the order of entries changes the archive")
		}
	}
	var names []string
	for _, h := range readHeaders(t, want) {
		names = append(names, h.Name)
	}
	if !slices.IsSorted(names) || len(names) < len(sampleEntries()) {
		t.Errorf("names are not sorted by bytes: %q", names)
	}
}

func TestPackOmitsTimestamps(t *testing.T) {
	t.Parallel()
	for _, h := range readHeaders(t, mustPack(t, sampleEntries())) {
		if !h.ModTime.Equal(time.Unix(0, 0)) || !h.AccessTime.IsZero() || !h.ChangeTime.IsZero() {
			t.Errorf("%s has a time: %v %v %v", h.Name, h.ModTime, h.AccessTime, h.ChangeTime)
		}
	}
}

func TestPackOmitsOwnersAndSourcePaths(t *testing.T) {
	t.Parallel()
	for _, h := range readHeaders(t, mustPack(t, sampleEntries())) {
		if h.Uid != 0 || h.Gid != 0 || h.Uname != "" || h.Gname != "" {
			t.Errorf("%s has an owner: %+v", h.Name, h)
		}
		if strings.HasPrefix(h.Name, "/") || strings.HasPrefix(h.Name, "./") {
			t.Errorf("%s is not relative", h.Name)
		}
		for key := range h.PAXRecords {
			if key != "path" && key != "linkpath" {
				t.Errorf("%s has unexpected PAX record %s", h.Name, key)
			}
		}
	}
}

func readHeaders(t testing.TB, data []byte) []*tar.Header {
	t.Helper()
	var all []*tar.Header
	for r := tar.NewReader(bytes.NewReader(data)); ; {
		h, err := r.Next()
		if err == io.EOF {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, h)
	}
}

func TestPackUnpackRoundTrip(t *testing.T) {
	t.Parallel()
	data := mustPack(t, sampleEntries())
	dir := filepath.Join(t.TempDir(), "out")
	if err := archive.Unpack(bytes.NewReader(data), dir, int64(len(data)), 0); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for _, h := range readHeaders(t, data) {
		want[strings.TrimSuffix(h.Name, "/")] = fs.FileMode(h.Mode).Perm().String()
	}
	for _, e := range sampleEntries() {
		full := filepath.Join(dir, e.Name)
		info, err := os.Lstat(full)
		if err != nil {
			t.Error(err)
			continue
		}
		switch e.Kind {
		case archive.Link:
			if got, _ := os.Readlink(full); got != e.Target {
				t.Errorf("%s: target = %q, want %q", e.Name, got, e.Target)
			}
		case archive.Directory:
			if info.Mode().Perm() != 0o755 {
				t.Errorf("%s has mode %v, want 0755", e.Name, info.Mode())
			}
		default:
			if info.Mode().Perm().String() != want[e.Name] {
				t.Errorf("%s has mode %v, want %s", e.Name, info.Mode(), want[e.Name])
			}
			r, _ := e.Open()
			text, _ := io.ReadAll(r)
			if got, err := os.ReadFile(full); err != nil || !bytes.Equal(got, text) {
				t.Errorf("%s: content = %q, %v; want %q", e.Name, got, err, text)
			}
		}
		delete(want, e.Name)
	}
	for name := range want {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || !info.IsDir() || info.Mode().Perm() != 0o755 {
			t.Errorf("stat %s = %v, %v; want a directory with mode 0755", name, info, err)
		}
	}
}

func TestUnpackDropsLeadingComponents(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := mustPack(t, []archive.Entry{archive.Text("top/a/x", "x"), linkEntry("top/l", "a/x")})
	if err := archive.Unpack(bytes.NewReader(data), dir, 1<<20, 1); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, "l")); err != nil || string(text) != "x" {
		t.Errorf("content = %q, %v; want x", text, err)
	}
	err := archive.Unpack(bytes.NewReader(data), t.TempDir(), 1<<20, 2)
	wantRefusal(t, err, "leading components")
}

func TestUnpackRefusesNonEmptyDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "mine"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := archive.Unpack(bytes.NewReader(mustPack(t, sampleEntries())), dir, 1<<20, 0); err == nil {
		t.Error("Unpack accepted a non-empty directory")
	}
}

func wantRefusal(t testing.TB, err error, text string) {
	t.Helper()
	var r *archive.Refused
	if !errors.As(err, &r) || !strings.Contains(err.Error(), text) {
		t.Errorf("error = %v, want a Refused error containing %q", err, text)
	}
}

func TestPackRefusesInvalidEntries(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		entries []archive.Entry
		text    string
	}{
		"absolute":       {[]archive.Entry{archive.Text("/etc/passwd", "")}, "absolute"},
		"up":             {[]archive.Entry{archive.Text("a/../../b", "")}, `".."`},
		"unclean":        {[]archive.Entry{archive.Text("a//b", "")}, "clean"},
		"empty name":     {[]archive.Entry{archive.Text("", "")}, "not a valid file name"},
		"twice":          {[]archive.Entry{archive.Text("a", ""), archive.Text("a", "")}, "twice"},
		"file and dir":   {[]archive.Entry{archive.Text("a", ""), archive.Text("a/b", "")}, "twice"},
		"case":           {[]archive.Entry{archive.Text("Read", ""), archive.Text("read", "")}, "only in case"},
		"case of dir":    {[]archive.Entry{archive.Text("A/x", ""), archive.Text("a/y", "")}, "only in case"},
		"link absolute":  {[]archive.Entry{linkEntry("l", "/etc")}, "absolute"},
		"link up":        {[]archive.Entry{linkEntry("d/l", "../../x")}, "outside"},
		"link by link":   {[]archive.Entry{linkEntry("a/b/up", "../.."), linkEntry("m", "a/b/up/../x")}, "outside"},
		"link loop":      {[]archive.Entry{linkEntry("a", "b"), linkEntry("b", "a")}, "too many levels of symbolic links"},
		"link empty":     {[]archive.Entry{linkEntry("a", "")}, "empty target"},
		"through a link": {[]archive.Entry{linkEntry("a", "b"), archive.Text("a/x", "")}, "twice"},
		"long component": {[]archive.Entry{archive.Text("a/"+strings.Repeat("x", 256), "")}, "255 bytes"},
		"long path":      {[]archive.Entry{archive.Text(strings.Repeat("x/", 2048)+"x", "")}, "4096 bytes"},
		"long target":    {[]archive.Entry{linkEntry("a", strings.Repeat("./", 2048)+"b")}, "4096 bytes"},
		"long resolution": {[]archive.Entry{
			linkEntry("a", strings.Repeat("b/", 600)+"c"),
			linkEntry(strings.Repeat("b/", 600)+"c", strings.Repeat("../", 600)+"d/"+strings.Repeat("e/", 500)),
		}, "too many path components"},
		"many names": {entriesOverNameLimit(), "64 MiB"},
		"not UTF-8":  {[]archive.Entry{archive.Text("\xff", "")}, "UTF-8"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantRefusal(t, archive.Pack(io.Discard, c.entries), c.text)
		})
	}
	if err := archive.PackContext(io.Discard, []archive.Entry{archive.Text("Read", ""), archive.Text("read", "")}); err != nil {
		t.Errorf("a context may have names that differ in case: %v", err)
	}
}

// entriesOverNameLimit returns entries whose names together exceed archive.MaxNames.
func entriesOverNameLimit() []archive.Entry {
	deep := strings.Repeat(strings.Repeat("x", 250)+"/", 15)
	var all []archive.Entry
	for i := range archive.MaxNames / len(deep) {
		all = append(all, archive.Text(fmt.Sprint(deep, i), ""))
	}
	return all
}

// Deep paths are valid as long as their links stay inside the archive.
func TestDeepTreesArePackedAndUnpacked(t *testing.T) {
	t.Parallel()
	deep := strings.Repeat("x/", 300)
	entries := []archive.Entry{archive.Text(deep+"file", "down here"), linkEntry("link", deep+"file")}
	for i := range 20 {
		entries = append(entries, archive.Text(fmt.Sprint(deep, "n", i), ""))
	}
	var tar bytes.Buffer
	if err := archive.Pack(&tar, entries); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "out")
	if err := archive.Unpack(&tar, dir, int64(tar.Len()), 0); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, "link")); err != nil || string(text) != "down here" {
		t.Errorf("content through the link = %q, %v; want the file's", text, err)
	}
}

func TestPackRejectsWrongSize(t *testing.T) {
	t.Parallel()
	for _, size := range []int64{1, 5} {
		e := archive.Text("a", "abc")
		e.Size = size
		if err := archive.Pack(io.Discard, []archive.Entry{e}); err == nil {
			t.Errorf("3 bytes were packed as %d", size)
		}
	}
}

func TestUnpackRefuses(t *testing.T) {
	t.Parallel()
	reg := func(name string) *tar.Header { return &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644} }
	sym := func(name, to string) *tar.Header {
		return &tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to, Mode: 0o777}
	}
	setuid := reg("su")
	setuid.Mode = 0o4755
	for name, c := range map[string]struct {
		headers []*tar.Header
		text    string
	}{
		"absolute":        {[]*tar.Header{reg("/etc/x")}, "absolute"},
		"up":              {[]*tar.Header{reg("a/../../x")}, `".."`},
		"link out":        {[]*tar.Header{sym("l", "../x")}, "outside"},
		"link absolute":   {[]*tar.Header{sym("l", "/etc")}, "absolute"},
		"link by link":    {[]*tar.Header{sym("a/b/up", "../.."), sym("m", "a/b/up/../x")}, "outside"},
		"write by link":   {[]*tar.Header{sym("d", "."), reg("d/x")}, "not a directory"},
		"write over link": {[]*tar.Header{sym("d", "e"), reg("d")}, "twice"},
		"link over dir":   {[]*tar.Header{reg("d/x"), sym("d", "e")}, "twice"},
		"device":          {[]*tar.Header{{Typeflag: tar.TypeChar, Name: "null", Devmajor: 1, Devminor: 3}}, "device"},
		"fifo":            {[]*tar.Header{{Typeflag: tar.TypeFifo, Name: "p"}}, "device"},
		"hard link":       {[]*tar.Header{reg("a"), {Typeflag: tar.TypeLink, Name: "b", Linkname: "a"}}, "hard link"},
		"setuid":          {[]*tar.Header{setuid}, "set-user-id"},
		"twice":           {[]*tar.Header{reg("a"), reg("./a")}, "twice"},
		"only case":       {[]*tar.Header{reg("a"), reg("A")}, "only in case"},
		"sparse":          {[]*tar.Header{{Typeflag: tar.TypeReg, Name: "s", Format: tar.FormatPAX, PAXRecords: map[string]string{"GNU.sparse.x": "1"}}}, "sparse"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			dir := filepath.Join(root, "in", "here")
			err := archive.Unpack(bytes.NewReader(tarFromHeaders(t, c.headers)), dir, 1<<20, 0)
			wantRefusal(t, err, c.text)
			if _, err := os.Lstat(filepath.Join(root, "x")); err == nil {
				t.Error("something was written outside")
			}
		})
	}
}

func tarFromHeaders(t testing.TB, headers []*tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		if h.PAXRecords != nil {
			// tar.Writer does not write sparse records, so use a placeholder key and replace it below.
			h = &tar.Header{Typeflag: h.Typeflag, Name: h.Name, Format: tar.FormatPAX, PAXRecords: map[string]string{"XXX.sparse.x": "1"}}
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return bytes.ReplaceAll(b.Bytes(), []byte("XXX.sparse.x"), []byte("GNU.sparse.x"))
}

func TestUnpackAcceptsDotSlashAndInnerLinks(t *testing.T) {
	t.Parallel()
	data := tarFromHeaders(t, []*tar.Header{
		{Typeflag: tar.TypeDir, Name: "./", Mode: 0o700}, {Typeflag: tar.TypeDir, Name: "./a/", Mode: 0o700},
		{Typeflag: tar.TypeReg, Name: "./a/x", Mode: 0o600}, {Typeflag: tar.TypeSymlink, Name: "./a/l", Linkname: "./x"},
		{Typeflag: tar.TypeSymlink, Name: "./up", Linkname: "a/../a/l"},
		{Typeflag: tar.TypeSymlink, Name: "only/link", Linkname: "../a/x"},
	})
	dir := t.TempDir()
	if err := archive.Unpack(bytes.NewReader(data), dir, 1<<20, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "up")); err != nil {
		t.Error(err)
	}
}

func TestUnpackEnforcesSizeLimit(t *testing.T) {
	t.Parallel()
	data := mustPack(t, []archive.Entry{archive.Text("big", strings.Repeat("x", 1<<16))})
	if err := archive.Unpack(bytes.NewReader(data), t.TempDir(), int64(len(data)), 0); err != nil {
		t.Error(err)
	}
	for _, limit := range []int64{0, 100, 1 << 16, int64(len(data)) - 1} {
		err := archive.Unpack(bytes.NewReader(data), t.TempDir(), limit, 0)
		if !errors.Is(err, archive.ErrTooLarge) {
			t.Errorf("limit %d: error = %v, want ErrTooLarge", limit, err)
		}
	}
}

func TestPackAndUnpackIgnoreUmask(t *testing.T) {
	old := syscall.Umask(0o077)
	defer syscall.Umask(old)
	data := mustPack(t, sampleEntries())
	if got := hexDigest(data); got != goldenSample {
		t.Errorf("umask changes the archive: %s", got)
	}
	dir := filepath.Join(t.TempDir(), "out")
	if err := archive.Unpack(bytes.NewReader(data), dir, 1<<20, 0); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]fs.FileMode{"a": 0o755, "a/x": 0o644, "bin/run": 0o755, "empty": 0o755} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("stat %s = %v, %v; want mode %v", name, info, err, want)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(mustPack(f, sampleEntries()), uint8(0))
	f.Add(tarFromHeaders(f, []*tar.Header{{Typeflag: tar.TypeSymlink, Name: "d", Linkname: ".."}, {Typeflag: tar.TypeReg, Name: "d/x"}}), uint8(0))
	f.Add(tarFromHeaders(f, []*tar.Header{{Typeflag: tar.TypeReg, Name: "../x"}}), uint8(1))
	f.Fuzz(func(t *testing.T, data []byte, strip uint8) {
		root := t.TempDir()
		dir := filepath.Join(root, "in")
		if archive.Unpack(bytes.NewReader(data), dir, int64(len(data)), int(strip%4)) == nil {
			checkSafeTree(t, dir)
		}
		if names, err := os.ReadDir(root); err != nil || len(names) > 1 {
			t.Fatalf("written outside: %v %v", names, err)
		}
	})
}

// checkSafeTree fails the test if dir contains a special file or a link that escapes it.
func checkSafeTree(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 {
			t.Errorf("%s has unexpected file type %v", p, d.Type())
		}
		if d.Type()&fs.ModeSymlink != 0 {
			if target, err := filepath.EvalSymlinks(p); err == nil && target != dir && !strings.HasPrefix(target, dir+"/") {
				t.Errorf("link %s escapes to %s", p, target)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
