package installation

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// installerLifetime makes the installer's identity expire, so that it never counts as the last administrator.
	installerLifetime = 24 * time.Hour
	registerTimeout   = 20 * time.Second
)

// Authenticate switches to the installer's own identity if it can. Otherwise the token in operator.json stays in use: an interrupted
// command may have stopped the database, or its password may have been replaced.
func (in *Installation) Authenticate(ctx context.Context) {
	if err := in.RegisterIdentity(ctx); err != nil && ctx.Err() == nil {
		fmt.Fprintf(in.Out, "      using the token in operator.json: %v\n", err)
	}
}

// RegisterIdentity writes the installer's operator to the database, which needs no other token and works with every controller.
// Each run replaces the previous run's token.
func (in *Installation) RegisterIdentity(ctx context.Context) error {
	databases, err := in.Servers.Databases()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	pool, err := store.Open(ctx, databases.Controller)
	if err != nil {
		return err
	}
	defer pool.Close()
	own := in.clientContext()
	own.Token = cmp.Or(in.ownToken, rand.Text()+rand.Text())
	err = pool.Tx(ctx, func(tx pgx.Tx) error {
		if err := extension.PutOperator(ctx, tx, api.InstallerOperator, own.Token); err != nil {
			return err
		}
		return extension.SetOperatorExpiry(ctx, tx, api.InstallerOperator, time.Now().Add(installerLifetime))
	})
	if err != nil {
		return fmt.Errorf("register the installer as an operator: %w", err)
	}
	in.ownToken = own.Token
	return fsutil.WriteJSON(in.InstallerContextFile(), own)
}

// InstallerContextFile returns the context file with which the installer runs the CLI.
func (in *Installation) InstallerContextFile() string {
	if in.ownToken == "" {
		return in.Layout().OperatorFile()
	}
	return filepath.Join(in.Layout().TempDir(), "installer.json")
}

// OperatorContext returns operator.json for the controller's present address. If the file is lost, it has the mesh's first token.
func (in *Installation) OperatorContext() apiclient.ContextFile {
	var file apiclient.ContextFile
	fingerprint := pki.Fingerprint(in.Keys.CA.Cert)
	if files.ReadJSON(in.Layout().OperatorFile(), &file) != nil || file.Fingerprint != fingerprint {
		file = apiclient.ContextFile{}
	}
	file.Mesh, file.URL, file.Fingerprint, file.Token = in.Mesh, in.ControllerURL(), fingerprint, cmp.Or(file.Token, in.Keys.Token)
	return file
}

// WriteOperatorContext keeps the token of an existing file, which may have replaced the first.
func (in *Installation) WriteOperatorContext() error {
	file := in.OperatorContext()
	file.Addresses = in.publicController() // the CLI adds the others again
	return fsutil.WriteJSON(in.Layout().OperatorFile(), file)
}

func (in *Installation) clientContext() apiclient.ContextFile {
	file := in.OperatorContext()
	file.Token = cmp.Or(in.ownToken, file.Token)
	return file
}

// APIClient returns a client with the installer's identity, or else the operator's. The caller must close it.
func (in *Installation) APIClient() *apiclient.Client { return apiclient.New(in.clientContext()) }
