package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
)

var errNoLongerKept = errors.New("the running version does not keep this path, so a deploy could lose the files; run mesh volume add, and deploy")

// openKeptPath allows for a volume that is not mounted on its path. A container then has its own copy of the files, which
// replaces the volume's when it stops.
func (t *fileTransfer) openKeptPath(ctx context.Context, v layer.Volume) (*os.Root, error) {
	containers, err := t.machine.written.currentContainers(ctx, t.module)
	if err != nil {
		return nil, err
	}
	var mounted bool
	var carriers []engine.Container
	for _, c := range containers {
		mounted = mounted || slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Source == v.Dir })
		if slices.Contains(layer.Carried(c), v) {
			carriers = append(carriers, c)
		}
	}
	if !mounted && t.container != nil {
		return nil, errNoLongerKept
	}
	t.carried = len(carriers) > 0
	if t.carried && t.Upload {
		return t.openInCarrier(ctx, v, carriers)
	}
	t.undecided = !mounted && v.IsEmpty() && t.mayNameAFile()
	if t.carried {
		in := command.BackupIn{Module: t.module, Parts: []command.BackupPart{{Name: t.Volume}}}
		if _, err := t.machine.written.refreshCarriedFiles(ctx, in); err != nil {
			return nil, err
		}
	}
	t.Within = v.Locate(t.Within)
	return os.OpenRoot(v.Dir)
}

// mayNameAFile reports whether the copy leaves open that the kept path is a directory.
func (t *fileTransfer) mayNameAFile() bool { return t.Within == "." && !t.Directory }

// openInCarrier opens a kept directory in the running container, if the image has nothing there. Each file in it then counts as
// written, so it reaches the volume.
func (t *fileTransfer) openInCarrier(ctx context.Context, v layer.Volume, carriers []engine.Container) (*os.Root, error) {
	mustStop := fmt.Errorf("%s gets the files of %s only when it starts; first run mesh stop %[1]s", t.module, v.Path)
	if t.container == nil || len(carriers) > 1 {
		return nil, mustStop
	}
	dir := path.Join(".", v.Path)
	if _, err := t.container.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		if t.mayNameAFile() {
			t.undecided = true
			return os.OpenRoot(v.Dir)
		}
		if err := files.MakeDirectoryIn(t.container, dir, 0o755, t.chooseOwner(t.container, dir)); err != nil {
			return nil, err
		}
	}
	survey, err := t.machine.written.surveyPath(ctx, carriers[0], v.Path)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(survey.Changes, func(c engine.Change) bool { return c.Path == v.Path && c.Added && c.Mode.IsDir() }) {
		return nil, mustStop
	}
	return t.container.OpenRoot(dir)
}
