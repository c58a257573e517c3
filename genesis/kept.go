package genesis

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/backup"
)

// keepInstallation gives the database what only this machine has, so that a backup, which a
// controller writes wherever it runs, is enough to raise the mesh again.
func (in *Installer) keepInstallation(ctx context.Context) error {
	kept, err := in.installation()
	if err != nil {
		return fmt.Errorf("keep the installation's keys for backups: %w", err)
	}
	pool, err := store.WaitOpen(ctx, in.databaseCredential(controllerRole, in.keys.controllerRole).URL)
	if err != nil {
		return err
	}
	defer pool.Close()
	return pool.Tx(ctx, func(tx pgx.Tx) error { return backup.KeepInstallation(ctx, tx, in.keys.declaration, kept) })
}

// installation reads what was made once and is asked for ever after.
func (in *Installer) installation() (backup.Installation, error) {
	l := in.layout()
	kept := backup.Installation{Node: in.Node, Address: in.Address, Files: map[string][]byte{}, Identity: map[string][]byte{}}
	read := func(name string, into map[string][]byte, as string) error {
		text, err := os.ReadFile(name)
		into[as] = text
		return err
	}
	err := filepath.WalkDir(l.keys(""), func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		relative, err := filepath.Rel(l.dir, name)
		if err != nil {
			return err
		}
		return read(name, kept.Files, filepath.ToSlash(relative))
	})
	problems := []error{err, read(l.ports(), kept.Files, "genesis/ports.json"), read(in.foundationFile(), kept.Files, "genesis/foundation")}
	problems = append(problems, read(l.path(imageRecordFile), kept.Files, imageRecordFile))
	for _, name := range in.hostLayout().IdentityFiles() {
		problems = append(problems, read(name, kept.Identity, filepath.Base(name)))
	}
	return kept, errors.Join(problems...)
}

// putInstallation writes it where a new installation would make its own. What is there stays.
func (in *Installer) putInstallation(kept backup.Installation) error {
	put := func(name string, text []byte) error {
		if exists(name) {
			return nil
		}
		return writeFile(name, text, 0o600)
	}
	for name, text := range kept.Files {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("the backup has a file that would lie outside the installation: %s", name)
		}
		if err := put(in.layout().path(filepath.FromSlash(name)), text); err != nil {
			return err
		}
	}
	for _, name := range in.hostLayout().IdentityFiles() {
		text, ok := kept.Identity[filepath.Base(name)]
		if !ok {
			return fmt.Errorf("the backup has no %s of node %s", filepath.Base(name), kept.Node)
		}
		if err := put(name, text); err != nil {
			return err
		}
	}
	return nil
}
