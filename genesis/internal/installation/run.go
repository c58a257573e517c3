package installation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/runlock"
	"github.com/mesh-control/mesh/internal/files"
)

// RerunPhases runs the given installation phases again in a running mesh. It does not record them in the
// journal, which tracks only the progress of the installation.
func (in *Installation) RerunPhases(ctx context.Context, phases ...journal.Phase) error {
	if err := in.ResolveDir(); err != nil {
		return err
	}
	if !in.Layout().HandedOver() {
		return fmt.Errorf("no mesh is installed in %s: check --dir, or run mesh-genesis install", in.Dir)
	}
	unlock, err := in.PrepareAndLockDirectory(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := errors.Join(in.CheckNoUnfinishedRepair(), in.Load()); err != nil {
		return err
	}
	if err := in.Servers.UpdateLaunchers(); err != nil {
		return err
	}
	if !in.Repairing { // a repair first makes sure that the database's address leads to this machine
		in.Authenticate(ctx)
	}
	for _, p := range phases {
		note, err := p.Run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
		if note != "" {
			fmt.Fprintf(in.Out, "%-7s %s\n", p.Name, note)
		}
	}
	return nil
}

// PrepareAndLockDirectory creates and locks the installation directory, and terminates processes left by an earlier run. The
// caller must call unlock when it is done.
func (in *Installation) PrepareAndLockDirectory(ctx context.Context) (unlock func(), err error) {
	l := in.Layout()
	created, err := fsutil.CreateDirectories(in.Dir)
	if err != nil {
		return nil, err
	}
	if !files.Exists(l.JournalFile()) {
		if err := journal.Append(l, journal.Entry{Phase: "preflight", Begun: true, At: time.Now().UTC(), Made: created}); err != nil {
			return nil, err
		}
	}
	lockFile, err := runlock.Acquire(ctx, l)
	if err != nil {
		return nil, err
	}
	unlock = func() { lockFile.Close() }
	if err := errors.Join(os.RemoveAll(l.TempDir()), os.MkdirAll(l.TempDir(), 0o700)); err != nil {
		unlock()
		return nil, err
	}
	if in.Marks && in.environment == nil { // a later command of this process finds both in place
		in.environment = os.Environ()
		if err := errors.Join(runlock.OpenMarker(l), os.Setenv("TMPDIR", l.TempDir())); err != nil {
			unlock()
			return nil, err
		}
	}
	return unlock, nil
}

// CheckNoUnfinishedRepair refuses every command but a repair while a change of the address or the keys is unfinished.
func (in *Installation) CheckNoUnfinishedRepair() error {
	switch {
	case in.Repairing:
		return nil
	case files.Exists(in.Layout().AddressChangeFile()):
		return fmt.Errorf("a change of address is unfinished: run mesh-genesis repair --dir %s", in.Dir)
	case files.Exists(in.Layout().KeyChangeFile()):
		return fmt.Errorf("a replacement of the keys is unfinished: run mesh-genesis repair --dir %s", in.Dir)
	}
	return nil
}
