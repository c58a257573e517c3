package appdata

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
)

// Machine gives access to a node's data.
type Machine interface {
	// Path returns where a path in a declaration is on this machine.
	Path(declared string) string
	// Volume returns the directory of a module's volume. If the volume is missing, it creates it or returns "".
	Volume(ctx context.Context, module, name string, create bool) (string, error)
	// Exec runs a program in a resource's container. An exit code other than 0 is an error.
	Exec(ctx context.Context, resource string, program []string, stdin io.Reader, stdout io.Writer) error
	// PathsByModule returns the directories and the sources of the mounts that each module has on this machine.
	PathsByModule() map[string][]string
	// CheckNotRunning returns an error if a container or service of the module is running.
	CheckNotRunning(ctx context.Context, module string) error
	// LockUnused keeps the host from changing the module until unlock is called. It fails if the module is running.
	LockUnused(ctx context.Context, module string) (unlock func(), err error)
	// WhilePaused calls do while the module's containers cannot write. After limit, they resume and it returns [context.DeadlineExceeded].
	WhilePaused(ctx context.Context, module string, limit time.Duration, do func(context.Context) error) error
	// RunsService reports whether the module has a process outside containers.
	RunsService(module string) bool
}

// Runner runs the [command.BackupKinds].
type Runner struct {
	Node       string
	SealingKey []byte
	StateDir   string // the host's own, which is never backed up or replaced
	CacheDir   string
	StagingDir string // in StateDir; the host empties it when it starts
	Machine    Machine
	Log        *slog.Logger // may be nil
	// BeforeSave, if set, brings the files of a command's parts up to date. It may create dir, which the runner deletes.
	BeforeSave func(ctx context.Context, in command.BackupIn, dir string) (Exported, error)

	slots   classSlots
	exports exportDumps
	scratch scratchSet
	active  sync.Map // maps a commandSlot to its *activeCommand
	evicted sync.Map // has the IDs of the evicted points that no result has reported yet
}

// Exported describes the files that have been copied out of containers for a backup.
type Exported struct {
	Live    api.LiveCause     // why they are not from one instant, if so
	Volumes map[string]string // the directories to save for volumes that do not exist yet, by name
}

type activeCommand struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
	point  string // that it writes or reads
}

// task is one command, with its access unsealed.
type task struct {
	*Runner
	command.BackupIn
	access  command.BackupAccess
	store   backupstore.Store
	files   fileSet  // to save after the other parts
	notes   []string // for the operator
	leftOut []string // see [command.BackupOut.LeftOut]

	exported Exported
	dumpRead bytemeter.Meter // counts the bytes of saved dumps
}

// copier saves and replaces one part.
type copier interface {
	// save returns no snapshot if there is nothing to save, or if it has added the part to the task's files.
	save(ctx context.Context) (api.BackupPart, error)
	stage(ctx context.Context) error
	swap(ctx context.Context) error
	commit(ctx context.Context) error
	// revert returns a description of the new data if it has been retained, also by an earlier call.
	revert(ctx context.Context) (kept string, err error)
}

// namePattern matches the module names and run IDs that are safe in paths.
var namePattern = regexp.MustCompile(`^[a-z0-9_-]{1,63}$`)

// Handle runs one command.
func (r *Runner) Handle(ctx context.Context, order command.Order) (any, error) {
	t := task{Runner: r}
	if err := command.Decode(order.Payload, &t.BackupIn); err != nil {
		return nil, err
	}
	if !namePattern.MatchString(t.Module) || !namePattern.MatchString(t.backupOwner()) || !namePattern.MatchString(t.Run) {
		return nil, command.Refuse(command.Malformed, "invalid module %q or run %q", t.Module, t.Run)
	}
	access, err := pki.Open(r.SealingKey, t.Access) // the command's signature binds it to this node and purpose
	if err == nil {
		err = command.Decode(access, &t.access)
	}
	if err != nil {
		return nil, command.Refuse(command.Malformed, "unseal the access to the backup target: %v", err)
	}
	t.store = backupstore.Open(backupstore.Target(t.access.Target), t.backupOwner(), t.access.Password, r.CacheDir)
	t.store.Background = t.Background
	if r.Log != nil {
		t.store.OnRetry = func(warning string) {
			r.Log.Warn("a request to the backup target failed", "module", t.Module, "error", warning)
		}
	}
	ctx, done := r.supersede(ctx, commandSlot(t.Module, t.Routine), t.Point)
	defer done()
	release, err := r.slots.take(ctx, classify(order.Kind, t.BackupIn)) // after supersede, so that a cancellation needs no free slot
	if err != nil {
		return nil, err
	}
	defer release()
	if t.DumpOnly {
		return t.stageDumps(ctx)
	}
	if !t.Routine {
		defer os.RemoveAll(t.stagedDumpsDirectory())
	}
	out, err := t.run(ctx, order.Kind)
	if err != nil {
		return nil, addRemedy(err)
	}
	out.Notes = t.notes
	out.LeftOut = t.leftOut
	return out, nil
}

// backupOwner returns the module whose repository or restore point the command uses.
func (t *task) backupOwner() string { return cmp.Or(t.FromModule, t.Module) }

// supersede interrupts the module's previous command and waits for it. The controller sends one at a time, so it has
// given up on any that is still running.
func (r *Runner) supersede(ctx context.Context, slot, point string) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	current := &activeCommand{cancel, make(chan struct{}), point}
	if previous, found := r.active.Swap(slot, current); found {
		previous.(*activeCommand).cancel(errors.New("a later command arrived"))
		<-previous.(*activeCommand).done
	}
	return ctx, func() {
		cancel(nil)
		r.active.CompareAndDelete(slot, current)
		close(current.done)
	}
}

func (t *task) run(ctx context.Context, kind string) (out command.BackupOut, err error) {
	if t.Upload != "" {
		if err := t.useUpload(ctx, kind); err != nil {
			return out, err
		}
		if kind == command.RestoreStage.Name {
			return out, nil
		}
	}
	switch kind {
	case command.BackupSave.Name:
		if err := t.dropKeptDatabases(ctx); err != nil && t.Log != nil { // those that no erase has reached
			t.Log.Warn("failed to drop the databases of expired restore points", "error", err)
		}
	case command.BackupEscrow.Name:
		out.Escrowed, err = t.escrowSecrets()
		return out, err
	case command.RestoreSwap.Name:
		return out, t.forEachPart(ctx, copier.swap)
	case command.RestoreCommit.Name:
		return out, t.forEachPart(ctx, copier.commit)
	case command.RestoreRevert.Name:
		out.Kept, err = t.revertParts(ctx)
		return out, err
	}
	if t.Point != "" {
		return t.runOnPoint(ctx, kind)
	}
	if err := backupstore.CheckMounted(backupstore.Target(t.access.Target), kind != command.BackupPrepare.Name); err != nil {
		return out, err
	}
	if out.ReplacedBy, err = t.claimTarget(ctx, kind); err != nil {
		return out, err
	}
	if out.ReplacedBy != nil && kind != command.BackupScan.Name {
		return out, nil
	}
	var stored []backupstore.Backup
	switch kind {
	case command.BackupPrepare.Name:
		err = t.store.Ensure(ctx)
	case command.BackupSave.Name:
		if out, err = t.saveParts(ctx); err == nil {
			t.saveVersion(ctx)
		}
	case command.RestoreVersion.Name:
		err = t.sendObjects(ctx)
	case command.BackupRecord.Name:
		t.saveVersion(ctx)
		err = t.store.Record(ctx, t.Node, storedBackup(t.BackupIn))
	case command.BackupExpire.Name:
		stored, err = t.store.Expire(ctx, backupindex.Retention(t.BackupIn))
	case command.BackupScan.Name:
		if stored, err = t.store.List(ctx); errors.Is(err, restic.ErrNoRepository) {
			err = fmt.Errorf("the target has no backup of %s, or is not mounted: %w", t.Module, err)
		} else if err == nil {
			err = t.sendRecords(ctx, stored)
		}
	case command.RestoreStage.Name:
		err = t.forEachPart(ctx, copier.stage)
	case command.RestoreTrial.Name:
		out.Trial, err = t.tryParts(ctx)
	default:
		err = command.Refuse(command.UnknownKind, "unknown command %s", kind)
	}
	out.Backups = apiBackups(t.access.Target.Location, stored)
	out.TargetIsLocal = t.isTargetLocal()
	return out, err
}

func (t *task) isTargetLocal() bool {
	location := t.access.Target.Location
	return backupstore.IsDirectory(location) && mirror.SameFileSystem(location, t.StateDir)
}

func (t *task) ensureStore(ctx context.Context) error {
	if t.Point == "" {
		return t.store.Ensure(ctx)
	}
	if !slices.ContainsFunc(t.Parts, func(part command.BackupPart) bool { return part.Kind != api.PartDatabase }) {
		return nil // see saveDumpFile
	}
	return restic.EnsureUnprotected(t.store.Location)
}

func (t *task) saveParts(ctx context.Context) (out command.BackupOut, err error) {
	if err := t.ensureStore(ctx); err != nil {
		return out, err
	}
	if t.BeforeSave != nil {
		dir := filepath.Join(t.StagingDir, "exported-"+commandSlot(t.Module, t.Routine))
		defer os.RemoveAll(dir)
		if t.exported, err = t.BeforeSave(ctx, t.BackupIn, dir); err != nil {
			return out, err
		}
	}
	t.files = fileSet{task: t, databases: map[string][]string{}}
	t.leftOut = nil                                                      // of an attempt that found the disk full
	err = t.forEachPart(ctx, func(c copier, ctx context.Context) error { //nolint:revive // has the signature of copier's methods
		part, err := c.save(ctx)
		if part.Snapshot != "" {
			out.Parts = append(out.Parts, part)
		}
		return err
	})
	if err != nil {
		return out, err
	}
	for i := range t.files.parts {
		t.files.parts[i].Live = t.exported.Live
	}
	if err := t.files.save(ctx); err != nil {
		return out, err
	}
	out.Parts = append(out.Parts, t.files.parts...)
	out.PausedMillis = t.files.paused.Milliseconds()
	return out, t.files.writeDatabaseLists()
}

func (t *task) revertParts(ctx context.Context) (kept []string, err error) {
	err = t.forEachPart(ctx, func(c copier, ctx context.Context) error { //nolint:revive // has the signature of copier's methods
		name, err := c.revert(ctx)
		if name != "" {
			kept = append(kept, name)
		}
		return err
	})
	return kept, err
}

func (t *task) forEachPart(ctx context.Context, do func(copier, context.Context) error) error {
	for i, part := range t.Parts {
		id := t.partID(i)
		var c copier
		switch part.Kind {
		case api.PartVolume, api.PartPath:
			c = fileCopier{t, part, id}
		case api.PartDatabase:
			c = groupCopier{t, part, id}
		case api.PartMesh:
			c = meshCopier{t, part.BackupPart}
		default:
			return command.Refuse(command.Malformed, "this host does not support %s; upgrade it", part)
		}
		if err := do(c, ctx); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	return nil
}

func (t *task) partID(index int) string { return fmt.Sprintf("%s_%d", t.Run, index) }

func (t *task) labels() restic.Labels { return backupstore.PartLabels(t.Node, t.Run) }

func (t *task) saveStream(ctx context.Context, part api.BackupPart, write func(context.Context, io.Writer) error) (api.BackupPart, error) {
	if t.Point != "" || t.DumpOnly {
		return t.saveDumpFile(ctx, part, write)
	}
	summary, err := t.store.BackUpStream(ctx, t.labels(), backupstore.StreamName(part.Kind), write)
	part.Snapshot, part.Bytes = summary.Snapshot, summary.Bytes
	return part, err
}

func addRemedy(err error) error {
	switch {
	case errors.Is(err, restic.ErrWrongPassword):
		return fmt.Errorf("%w; run mesh backup target with that recovery key, or with an empty target", err)
	case errors.Is(err, restic.ErrNoAccess):
		return fmt.Errorf("%w; run mesh backup target with a valid key in --s3-credentials-file", err)
	case errors.Is(err, restic.ErrFull):
		return fmt.Errorf("%w; free space there, and try again", err)
	}
	return err
}
