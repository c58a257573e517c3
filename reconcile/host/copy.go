package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// fileTransfer is one `mesh cp`. The host reads and writes the files itself, so the image needs no program.
type fileTransfer struct {
	command.FileCopy
	machine   *dataMachine
	module    string
	container *os.Root // its file system; nil unless it runs
	volumeDir string   // on the node; empty for a data directory
	inUse     bool     // some container of the module runs
	fileMount bool     // the data is a single file
	undecided bool     // the data is a kept path that can still become a file or a directory
	carried   bool     // the running container has its own copy of the data
}

func (m *dataMachine) copyFiles(ctx context.Context, grant command.TunnelGrant, stdio stream.Stdio) error {
	t := &fileTransfer{FileCopy: *grant.Copy, machine: m, module: schema.ModuleOf(grant.Resource)}
	t.inUse = m.CheckNotRunning(ctx, t.module) != nil
	var err error
	if t.container, err = m.openContainer(ctx, grant.Resource); err == nil {
		defer t.container.Close()
	} else if t.Within == "" {
		return fmt.Errorf("%s is outside the module's data, so it exists only in a running container: %w", t.Path, err)
	}
	if !t.Upload && t.container != nil && (t.Within == "" || len(t.Covered) > 0) {
		return t.send(t.container, path.Join(".", t.Path), nil, stdio)
	}
	data, err := t.openData(ctx)
	if errors.Is(err, errNoLongerKept) && !t.Upload {
		return t.send(t.container, path.Join(".", t.Path), nil, stdio)
	}
	if err != nil {
		return err
	}
	defer data.Close()
	if t.Upload {
		return t.receive(data, stdio)
	}
	if t.carried && t.Within == "." {
		fmt.Fprintf(stdio.Stderr, "note: the copy has the files that %s has written, and not those of its image\n", t.module)
	}
	mounts := map[string]filecopy.Place{}
	for _, nested := range t.Nested { // only a running container has them in place
		inner := &fileTransfer{FileCopy: nested, machine: m, module: t.module}
		root, err := inner.openData(ctx)
		if err != nil {
			return err
		}
		defer root.Close()
		mounts[strings.TrimPrefix(nested.Path, t.Path+"/")] = filecopy.Place{Root: root, Path: inner.Within}
	}
	return t.send(data, t.Within, mounts, stdio)
}

func (m *dataMachine) openContainer(ctx context.Context, resource string) (*os.Root, error) {
	c, err := m.logKeeper.commandMachine().RunningContainer(ctx, resource)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(fmt.Sprintf("/proc/%d/root", c.PID))
	if err != nil {
		return nil, err
	}
	if !engine.InContainer(c.PID, c.ID) {
		root.Close()
		return nil, fmt.Errorf("the host cannot see the processes of %s", resource)
	}
	return root, nil
}

// openData opens the directory in which the path has the name t.Within.
func (t *fileTransfer) openData(ctx context.Context) (*os.Root, error) {
	if t.Volume != "" {
		dir, err := t.machine.Volume(ctx, t.module, t.Volume, false)
		if err != nil {
			return nil, err
		}
		if dir == "" {
			return nil, fmt.Errorf("volume %s does not exist yet; first run mesh start %s", t.Volume, t.module)
		}
		t.volumeDir = dir
		if _, kept, ok := written.ParseVolumeName(t.Volume); ok {
			return t.openKeptPath(ctx, layer.Volume{Path: kept, Dir: dir})
		}
		return os.OpenRoot(dir)
	}
	source := t.machine.Path(t.Source)
	if info, _ := os.Stat(source); info != nil && !info.IsDir() {
		source, t.Within, t.fileMount = filepath.Dir(source), path.Join(filepath.Base(source), t.Within), true
	}
	return os.OpenRoot(source)
}

func (t *fileTransfer) send(root *os.Root, name string, mounts map[string]filecopy.Place, stdio stream.Stdio) error {
	if t.Path == "/" || subpath.Within(t.Path, "/proc") || subpath.Within(t.Path, "/sys") {
		return fmt.Errorf("%s includes the kernel's files; choose another directory, or read one with mesh exec", t.Path)
	}
	source, err := filecopy.ListWithMounts(root, name, path.Base(t.Path), mounts)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s has no %s", t.module, t.Path)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", t.Path, err)
	}
	for _, warning := range source.Warnings() {
		fmt.Fprintln(stdio.Stderr, "warning: "+warning)
	}
	return source.Send(stdio.Stdout, nil)
}

// receive writes a [filecopy.Result] first and last, so that the client learns of the restore point even if the stream breaks.
func (t *fileTransfer) receive(data *os.Root, stdio stream.Stdio) error {
	if t.fileMount && t.inUse {
		return fmt.Errorf("%s is mounted by itself, so the container would not see a new file; first run mesh stop %s", t.Path, t.module)
	}
	if t.undecided {
		return fmt.Errorf("%s has no content yet; for a directory, end the path with a slash; for a file, let %s create it first", t.Path, t.module)
	}
	if err := t.recordReplaced(data, nil); err != nil { // for a copy that ends before its first file
		return err
	}
	results := json.NewEncoder(stdio.Stdout)
	if err := results.Encode(filecopy.Result{RestorePoint: t.RestorePoint}); err != nil {
		return err
	}
	dir, err := data.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	undisturbed := t.watchData(data)
	result, err := filecopy.Receive(stdio.Stdin, filecopy.Destination{
		Root: data, Path: t.Within, Directory: t.Directory, Overwrite: t.Overwrite, InUse: t.inUse, Owner: t.chooseOwner(data, t.Within), CheckPath: t.checkVisible,
		Replacing: func(names []string) error { return t.recordReplaced(data, names) },
		CheckRoom: func(size int64) error { return cmp.Or(undisturbed(), files.CheckFreeSpace(data.Name(), size)) },
	})
	if err == nil || result.Files > 0 {
		result.RestorePoint = t.RestorePoint
	}
	return cmp.Or(err, os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd()))), undisturbed(), results.Encode(result))
}

// recordReplaced limits the undo to the files that the copy replaces.
func (t *fileTransfer) recordReplaced(data *os.Root, names []string) error {
	if t.RestorePoint == "" || t.fileMount {
		return nil
	}
	return appdata.LimitPoint(t.machine.layout.State, t.module, t.RestorePoint, cmp.Or(t.volumeDir, data.Name()), names)
}

func (t *fileTransfer) checkVisible(name string) error {
	if t.fileMount && name != t.Within {
		return fmt.Errorf("only %s is mounted, so its journal has no place; first close or checkpoint the database", t.Path)
	}
	if slices.Contains(t.Covered, name) {
		return fmt.Errorf("%s is another mount; copy to it separately", name)
	}
	return nil
}

// watchData returns a function that fails once the module has been stopped, started, moved or restored. It may then lack the
// files, or have opened a database among them.
func (t *fileTransfer) watchData(data *os.Root) func() error {
	type state struct{ assigned, started bool }
	read := func() state {
		d := t.machine.node.currentDeclaration()
		if d == nil {
			return state{}
		}
		return state{d.Modules[t.module] != "", slices.ContainsFunc(d.Resources, func(r schema.Resource) bool {
			return r.Type == schema.TypeContainer && schema.ModuleOf(r.ID) == t.module
		})}
	}
	before := read()
	opened, _ := data.Stat(".")
	return func() error {
		if present, _ := os.Stat(data.Name()); read() != before || !os.SameFile(opened, present) {
			return fmt.Errorf("%s was stopped, started, moved or restored during the copy; repeat it with --overwrite", t.module)
		}
		return nil
	}
}

// chooseOwner returns the first that is not root of the container's user, the destination's owner, and the user of a worker
// process, as PHP-FPM has.
func (t *fileTransfer) chooseOwner(data *os.Root, destination string) files.Owner {
	candidates := []files.Owner{t.processOwner("proc/1/status")}
	for name := destination; ; name = path.Dir(name) {
		if info, err := data.Stat(name); err == nil {
			stat := info.Sys().(*syscall.Stat_t)
			candidates = append(candidates, files.Owner{UID: int(stat.Uid), GID: int(stat.Gid)})
		}
		if name == "." {
			break
		}
	}
	if t.container != nil {
		processes, _ := fs.Glob(t.container.FS(), "proc/[0-9]*/status") // fails only for an invalid pattern
		for _, status := range processes {
			candidates = append(candidates, t.processOwner(status))
		}
	}
	return candidates[max(0, slices.IndexFunc(candidates, func(o files.Owner) bool { return o.UID != 0 }))]
}

// processOwner returns the effective IDs in a status file of the container's /proc, or root if the process has ended.
func (t *fileTransfer) processOwner(status string) (owner files.Owner) {
	if t.container == nil {
		return owner
	}
	text, _ := t.container.ReadFile(status)
	for line := range strings.Lines(string(text)) {
		_, _ = fmt.Sscanf(line, "Uid: %d %d", new(int), &owner.UID)
		_, _ = fmt.Sscanf(line, "Gid: %d %d", new(int), &owner.GID)
	}
	return owner
}
