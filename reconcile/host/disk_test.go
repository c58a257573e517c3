package host_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// names are those in a directory.
func names(t testing.TB, dir string) string {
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

func TestAnArchiveThatFindsNoRoomLeavesNothingAndComesOnceThereIsSome(t *testing.T) {
	t.Parallel()
	files := map[string]string{}
	for _, name := range strings.Split("abcdefghijklmnop", "") {
		files[name] = name
	}
	for name, c := range map[string]struct{ options, says string }{
		"full before unpacking": {"size=2m", "no space in "},
		"full while unpacking":  {"size=300m,nr_inodes=10", "no space left on device"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNodeOn(t, "")
			check(t, os.Mkdir(n.path("/srv"), 0o755))
			change := testenv.Disk(t, n.path("/srv"), c.options)
			source, digest := n.pushArchive(files)
			outcome, cause := n.apply(
				schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
				schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: text("x")},
			)
			if outcome != host.OutcomeFailed || !strings.HasPrefix(cause, "m/tree: ") || !strings.Contains(cause, c.says) {
				t.Errorf("outcome %s: %s", outcome, cause)
			}
			if left := names(t, n.path("/srv")) + names(t, filepath.Join(n.layout.State, "staging")); left != "" {
				t.Errorf("left: %s", left)
			}
			if got := n.read("/etc/mesh/m/f"); got != "x" {
				t.Errorf("what has nothing to do with it holds %q", got)
			}
			change(0, "size=300m,nr_inodes=1000")
			if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
				t.Errorf("with room the outcome is %s: %s", outcome, cause)
			}
		})
	}
}

// The host keeps a declaration before it acts on it; what it cannot keep comes again.
func TestStateThatCannotBeWrittenChangesNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.close()
	change := testenv.Disk(t, n.layout.State, "size=2m")
	var err error
	n.identity, err = host.LoadIdentity(n.layout)
	check(t, err)
	n.open()
	server := n.app("m/c", "run")
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: text("one")}
	n.mustApply(server, file)
	before := n.container("m/c")

	file.Content = text("two")
	next := encode(t, n.declaration(server, file))
	filler := filepath.Join(n.layout.State, "filler")
	if err := os.WriteFile(filler, make([]byte, 3<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	if err := n.host.Accept("next", next); !errors.Is(err, syscall.ENOSPC) || errors.Is(err, host.ErrRefused) {
		t.Errorf("accepted with %v", err)
	}
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("what was declared before is %s: %s", outcome, cause)
	}
	if got := n.read("/etc/mesh/m/f"); got != "one" {
		t.Errorf("the file holds %q", got)
	}
	check(t, os.Remove(filler))

	n.close()
	change(syscall.MS_RDONLY, "")
	if _, err := host.Open(n.config, n.layout, testLog(t)); !errors.Is(err, syscall.EROFS) || !strings.Contains(err.Error(), n.layout.State) {
		t.Errorf("on a read-only file system the host says %v", err)
	}
	change(0, "")
	n.open()
	check(t, n.host.Accept("next", next))
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	if got := n.read("/etc/mesh/m/f"); got != "two" {
		t.Errorf("the file holds %q", got)
	}
	if after := n.container("m/c"); after.ID != before.ID || !after.Started.Equal(before.Started) {
		t.Error("the container was touched")
	}
}

func TestAReadOnlyPlaceFailsAloneAndByName(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	check(t, os.Mkdir(n.path("/srv"), 0o755))
	change := testenv.Disk(t, n.path("/srv"), "size=2m")
	change(syscall.MS_RDONLY, "")
	outcome, cause := n.apply(
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/srv/f", Content: text("x")},
		schema.Resource{ID: "m/d", Type: schema.TypeDirectory, Path: "/srv/d/e"},
		schema.Resource{ID: "n/f", Type: schema.TypeFile, Path: "/etc/mesh/n/f", Content: text("x")},
	)
	if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/f: ") || !strings.Contains(cause, "read-only file system") {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	if r := n.phase("n/f"); r.Phase != host.PhaseApplied {
		t.Errorf("another place is reported as %+v", r)
	}
	change(0, "")
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("once it can be written the outcome is %s: %s", outcome, cause)
	}
}

// Secrets among it, and archives as large as they come.
func TestWhatAKilledHostLeftHalfMadeGoes(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	source, digest := n.pushArchive(map[string]string{"a": "a"})
	n.close()
	staging := filepath.Join(n.layout.State, "staging")
	for _, name := range []string{filepath.Join(staging, "archive-1.tar"), n.path("/etc/mesh/m/.f.mesh-new"), n.path("/srv/.tree.mesh-new")} {
		check(t, os.MkdirAll(filepath.Dir(name), 0o755))
		check(t, os.WriteFile(name, []byte("half"), 0o400))
	}
	n.open()
	if left := names(t, staging); left != "" {
		t.Errorf("left: %s", left)
	}
	n.mustApply(
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: text("whole")},
		schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
	)
	if got := names(t, n.path("/etc/mesh/m")); got != "f" {
		t.Errorf("beside the file: %s", got)
	}
	if got := names(t, n.path("/srv")); strings.Contains(got, "mesh-new") {
		t.Errorf("beside the archive: %s", got)
	}
}

func TestAnArchiveThatNeverGotItsPlaceGoesWithItsDeclaration(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	check(t, os.MkdirAll(n.path("/etc"), 0o755))
	check(t, os.WriteFile(n.path("/etc/taken"), []byte("somebody's"), 0o600))
	source, digest := n.pushArchive(map[string]string{"a": "a"})
	n.apply(
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/taken", Content: text("ours")},
		schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest, After: []string{"m/f"}},
	)
	if got := names(t, n.path("/srv")); !strings.HasPrefix(got, ".tree.") || strings.Contains(got, " ") {
		t.Fatalf("staged is %q", got)
	}
	n.mustApply()
	if left := names(t, n.path("/srv")); left != "" {
		t.Errorf("left: %s", left)
	}
}
