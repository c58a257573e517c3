package installation

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/plugins"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
)

// StoreInstallationFilesInDatabase copies this machine's keys and configuration into the database, so that a controller on
// any node can write a complete backup.
func (in *Installation) StoreInstallationFilesInDatabase(ctx context.Context) error {
	installation, err := in.readInstallationFiles()
	if err != nil {
		return fmt.Errorf("read this machine's keys and configuration to include in backups: %w", err)
	}
	return in.InControllerDatabase(ctx,
		func(tx pgx.Tx) error { return reconcile.StoreInstallation(ctx, tx, in.Keys.Declaration, installation) })
}

// InControllerDatabase runs fn in a transaction of the controller's role.
func (in *Installation) InControllerDatabase(ctx context.Context, fn func(pgx.Tx) error) error {
	databases, err := in.Servers.Databases()
	if err != nil {
		return err
	}
	pool, err := store.WaitOpen(ctx, databases.Controller)
	if err != nil {
		return err
	}
	defer pool.Close()
	return pool.Tx(ctx, fn)
}

// readInstallationFiles reads the files that a backup must include because a restore cannot recreate them.
// These are the mesh's keys, the node's keys, and the installer's saved choices: the ports, the server
// images, the plugins, and whether the servers run as containers.
func (in *Installation) readInstallationFiles() (reconcile.Installation, error) {
	l := in.Layout()
	installation := reconcile.Installation{Node: in.Node, Address: in.Address, Files: map[string][]byte{}, Identity: map[string][]byte{}}
	read := func(name string, into map[string][]byte, as string) error {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		into[as] = text
		return nil
	}
	err := filepath.WalkDir(l.KeyFile(""), func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		relative, err := filepath.Rel(l.Dir, name)
		if err != nil {
			return err
		}
		return read(name, installation.Files, filepath.ToSlash(relative))
	})
	problems := []error{
		err,
		read(l.PortsFile(), installation.Files, "genesis/ports.json"),
		read(l.FoundationFile(), installation.Files, "genesis/foundation"),
		read(l.Path(layout.ImageRecordFile), installation.Files, layout.ImageRecordFile),
	}
	if file := l.Path(plugins.File); files.Exists(file) {
		problems = append(problems, read(file, installation.Files, plugins.File))
	}
	for _, name := range l.Host().IdentityFiles() {
		problems = append(problems, read(name, installation.Identity, filepath.Base(name)))
	}
	return installation, errors.Join(problems...)
}
