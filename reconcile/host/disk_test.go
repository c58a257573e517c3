package host_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// listDirectory returns the names in a directory, separated by spaces.
func listDirectory(t testing.TB, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	all := make([]string, 0, len(entries))
	for _, entry := range entries {
		all = append(all, entry.Name())
	}
	return strings.Join(all, " ")
}

func TestArchiveOnFullDiskIsCleanedUpAndRetried(t *testing.T) {
	t.Parallel()
	files := map[string]string{}
	for name := range strings.SplitSeq("abcdefghijklmnop", "") {
		files[name] = name
	}
	for name, c := range map[string]struct{ options, wantCause string }{
		"full before unpacking": {"size=2m", "no space in "},
		"full while unpacking":  {"size=300m,nr_inodes=10", "no space left on device"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNodeOn(t, "")
			check(t, os.Mkdir(n.localPath("/srv"), 0o755))
			remount := testenv.Disk(t, n.localPath("/srv"), c.options)
			source, digest := n.pushArchive(files)
			outcome, cause := n.apply(
				schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
				schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("x")},
			)
			if outcome != host.OutcomeFailed || !strings.HasPrefix(cause, "m/tree: ") || !strings.Contains(cause, c.wantCause) {
				t.Errorf("outcome = %s (%s), want m/tree to fail with %q", outcome, cause, c.wantCause)
			}
			if left := listDirectory(t, n.localPath("/srv")) + listDirectory(t, filepath.Join(n.layout.State, "staging")); left != "" {
				t.Errorf("leftover files: %s", left)
			}
			if got := n.readFile("/etc/mesh/m/f"); got != "x" {
				t.Errorf("unrelated file = %q, want x", got)
			}
			remount(0, "size=300m,nr_inodes=1000")
			if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
				t.Errorf("outcome with free space = %s (%s), want applied", outcome, cause)
			}
		})
	}
}

// The host saves a declaration to disk before applying it. If saving fails, the host must not refuse it, so that it can
// be accepted later.
func TestUnwritableStateChangesNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.closeHost()
	remount := testenv.Disk(t, n.layout.State, "size=2m")
	var err error
	n.identity, err = host.LoadIdentity(n.layout)
	check(t, err)
	n.openHost()
	server := n.appContainer("m/c", "run")
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("one")}
	n.mustApply(server, file)
	before := n.inspectContainer("m/c")

	file.Content = new("two")
	next := encodeJSON(t, n.nextDeclaration(server, file))
	filler := filepath.Join(n.layout.State, "filler")
	if err := os.WriteFile(filler, make([]byte, 3<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	if err := n.host.Accept("next", next); !errors.Is(err, syscall.ENOSPC) || errors.Is(err, host.ErrRefused) {
		t.Errorf("Accept = %v, want ENOSPC without ErrRefused", err)
	}
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome of the previous declaration = %s (%s), want applied", outcome, cause)
	}
	if got := n.readFile("/etc/mesh/m/f"); got != "one" {
		t.Errorf("file = %q, want one", got)
	}
	check(t, os.Remove(filler))

	n.closeHost()
	remount(syscall.MS_RDONLY, "")
	if _, err := host.Open(n.config, n.layout, testLog(t)); !errors.Is(err, syscall.EROFS) || !strings.Contains(err.Error(), n.layout.State) {
		t.Errorf("Open = %v, want EROFS with the state directory's path", err)
	}
	remount(0, "")
	n.openHost()
	check(t, n.host.Accept("next", next))
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome = %s (%s), want applied", outcome, cause)
	}
	if got := n.readFile("/etc/mesh/m/f"); got != "two" {
		t.Errorf("file = %q, want two", got)
	}
	if after := n.inspectContainer("m/c"); after.ID != before.ID || !after.Started.Equal(before.Started) {
		t.Error("the container was recreated or restarted")
	}
}

func TestReadOnlyPathFailsOnlyAffectedResources(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	check(t, os.Mkdir(n.localPath("/srv"), 0o755))
	remount := testenv.Disk(t, n.localPath("/srv"), "size=2m")
	remount(syscall.MS_RDONLY, "")
	outcome, cause := n.apply(
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/srv/f", Content: new("x")},
		schema.Resource{ID: "m/d", Type: schema.TypeDirectory, Path: "/srv/d/e"},
		schema.Resource{ID: "n/f", Type: schema.TypeFile, Path: "/etc/mesh/n/f", Content: new("x")},
	)
	if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/f: ") || !strings.Contains(cause, "read-only file system") {
		t.Errorf("outcome = %s (%s), want m/f to fail with a read-only error", outcome, cause)
	}
	if r := n.resourceStatus("n/f"); r.Phase != host.PhaseApplied {
		t.Errorf("status of n/f = %+v, want applied", r)
	}
	remount(0, "")
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome after remounting writable = %s (%s), want applied", outcome, cause)
	}
}

// The host must delete the temporary files that a killed host left behind, because they can contain secrets
// or be very large.
func TestTempFilesOfKilledHostAreRemoved(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	source, digest := n.pushArchive(map[string]string{"a": "a"})
	n.closeHost()
	staging := filepath.Join(n.layout.State, "staging")
	for _, name := range []string{filepath.Join(staging, "archive-1.tar"), n.localPath("/etc/mesh/m/.f.mesh-new"), n.localPath("/srv/.tree.mesh-new")} {
		check(t, os.MkdirAll(filepath.Dir(name), 0o755))
		check(t, os.WriteFile(name, []byte("half"), 0o400))
	}
	n.openHost()
	if left := listDirectory(t, staging); left != "" {
		t.Errorf("leftover files: %s", left)
	}
	n.mustApply(
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("whole")},
		schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
	)
	if got := listDirectory(t, n.localPath("/etc/mesh/m")); got != "f" {
		t.Errorf("directory entries = %s, want only f", got)
	}
	if got := listDirectory(t, n.localPath("/srv")); strings.Contains(got, "mesh-new") {
		t.Errorf("directory entries = %s, want no temporary file", got)
	}
}

func TestStagedArchiveIsRemovedWhenUndeclared(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	check(t, os.MkdirAll(n.localPath("/etc"), 0o755))
	check(t, os.WriteFile(n.localPath("/etc/taken"), []byte("unmanaged"), 0o600))
	source, digest := n.pushArchive(map[string]string{"a": "a"})
	n.apply(
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/taken", Content: new("ours")},
		schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest, After: []string{"m/f"}},
	)
	if got := listDirectory(t, n.localPath("/srv")); !strings.HasPrefix(got, ".tree.") || strings.Contains(got, " ") {
		t.Fatalf("directory entries = %q, want only the staged version", got)
	}
	n.mustApply()
	if left := listDirectory(t, n.localPath("/srv")); left != "" {
		t.Errorf("leftover files: %s", left)
	}
}
