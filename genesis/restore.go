package genesis

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/backup"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

// Restorer raises a mesh again on a bare machine, from a backup and its key alone.
type Restorer struct {
	Installer // Mesh, Node and, unless it is given, Address are the backup's
	File      string
	Key       archive.Key

	backup archive.Summary
	kept   backup.Installation
	begun  restoration
}

// restoration is what a restore that was broken off goes on with.
type restoration struct {
	Backup string `json:"backup"` // its id
	Epoch  int64  `json:"epoch"`
}

// Restore reads the whole file before it touches anything. Then it runs every phase; it may be run
// again after any end, with the same file.
func (r *Restorer) Restore(ctx context.Context) error {
	if err := r.locate(); err != nil {
		return err
	}
	started := time.Now()
	if err := r.check(ctx); err != nil {
		return err
	}
	fmt.Fprintf(r.Out, "      backup      %7.1fs  mesh %s as it was %s, whole\n", time.Since(started).Seconds(), r.backup.Mesh, r.backup.Made.UTC().Format(time.RFC3339))
	r.Mesh, r.Node = r.backup.Mesh, r.backup.Node
	r.Foundation = cmp.Or(string(r.kept.Files["genesis/foundation"]), FoundationProcesses)
	if r.Address == "" && local(r.backup.Address) {
		r.Address = r.backup.Address
	}
	if err := r.mayBegin(ctx); err != nil {
		return err
	}
	end, err := r.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	if err := r.takeOver(); err != nil {
		return err
	}
	defer r.removeSeed()
	if err = r.runPhases(ctx, r.phases()); err == nil {
		r.report()
		if err := r.reportMissing(ctx); err != nil {
			fmt.Fprintf(r.Out, "warning: could not check for missing images (run mesh doctor): %v\n", err)
		}
	}
	return err
}

// RestorePhases are the names of a restore's phases, in order.
func RestorePhases() []string { return phaseNames((&Restorer{}).phases()) }

// phases are those after the file was read.
func (r *Restorer) phases() []phase {
	return []phase{
		{"preflight", r.preflight},
		{"keys", r.putKeys},
		{"registry", r.raiseRegistry},
		{"carry", r.carry},
		{"modules", r.fillRegistry},
		{"source", r.fetchSource},
		{"foundation", r.raiseFoundation},
		{"database", r.loadDatabase},
		{"hand-over", r.resume},
		{"watch", r.watchSource},
		{"builder", r.awaitBuilder},
		{"proof", r.proveHeard},
	}
}

// check reads the file to its end, and looks whether there is room for what it has.
func (r *Restorer) check(ctx context.Context) error {
	err := r.read(func(file *os.File) error {
		var err error
		r.backup, err = archive.Verify(interruptible{ctx, file}, r.Key)
		return err
	})
	if err == nil {
		err = reconcile.CheckMigrations(r.backup)
	}
	if err == nil {
		err = r.entries(func(entries *archive.Reader) error {
			name, _, err := entries.Next()
			if err != nil || name != archive.InstallationName {
				return errors.Join(errors.New("it has nothing of the first machine"), err)
			}
			return entries.JSON(&r.kept)
		})
	}
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was touched", r.File, err)
	}
	if err := files.ReadJSON(r.restoration(), &r.begun); err == nil && r.begun.Backup == r.backup.ID {
		return nil
	}
	// A journal alone is of a run that was broken off before it noted what it does.
	for _, name := range append([]string{"genesis/restore.json", "genesis/ports.json", "genesis/keys", "programs"}, data...) {
		if exists(r.layout().path(name)) {
			return fmt.Errorf("restore: %s is not empty: it has %s, of an installation or of what is left of one; name another --dir, or take it away with mesh-genesis uninstall. Nothing was touched", r.Dir, name)
		}
	}
	for _, port := range r.portsBefore() {
		if !free("127.0.0.1", port) {
			return fmt.Errorf("restore: port %d, at which others know the mesh, is taken on this machine: end what listens there (ss -ltnp 'sport = :%d' names it). Nothing was touched", port, port)
		}
	}
	r.begun = restoration{}
	return nil
}

// portsBefore are the ports of the installation that was backed up.
func (r *Restorer) portsBefore() []int {
	ports := map[string]int{}
	_ = json.Unmarshal(r.kept.Files["genesis/ports.json"], &ports)
	var all []int
	for _, port := range ports {
		all = append(all, port)
	}
	slices.Sort(all)
	return all
}

// takeOver notes what is restored, and in which epoch, with the ports that it had.
func (r *Restorer) takeOver() error {
	if r.begun.Backup == "" {
		r.begun = restoration{Backup: r.backup.ID, Epoch: reconcile.NextEpoch(r.backup, time.Now())}
		if err := writeJSON(r.restoration(), r.begun); err != nil {
			return err
		}
	}
	if exists(r.layout().ports()) {
		return nil
	}
	if foundation, ok := r.kept.Files["genesis/foundation"]; ok {
		if err := writeFile(r.foundationFile(), foundation, 0o600); err != nil {
			return err
		}
	}
	return writeFile(r.layout().ports(), r.kept.Files["genesis/ports.json"], 0o600)
}

// read opens the file.
func (r *Restorer) read(with func(*os.File) error) error {
	file, err := os.Open(r.File)
	if err != nil {
		return err
	}
	defer file.Close()
	return with(file)
}

// entries reads the file after its summary.
func (r *Restorer) entries(with func(*archive.Reader) error) error {
	return r.read(func(file *os.File) error {
		entries, err := archive.Open(file, r.Key)
		if err != nil {
			return err
		}
		defer entries.Close()
		summary, err := entries.ReadSummary()
		if err != nil {
			return err
		}
		if r.begun.Backup != "" && summary.ID != r.begun.Backup {
			return errors.New("the file was replaced by another backup meanwhile")
		}
		return with(entries)
	})
}

// interruptible is a file whose reading ends with a context.
type interruptible struct {
	ctx context.Context
	io.Reader
}

func (i interruptible) Read(p []byte) (int, error) {
	if err := i.ctx.Err(); err != nil {
		return 0, err
	}
	return i.Reader.Read(p)
}
