package genesis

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

// authenticate switches to the installer's own identity if it can. Otherwise the token in operator.json stays in use: an interrupted
// command may have stopped the database, or its password may have been replaced.
func (in *Installer) authenticate(ctx context.Context) {
	if err := in.registerIdentity(ctx); err != nil && ctx.Err() == nil {
		fmt.Fprintf(in.Out, "      using the token in operator.json: %v\n", err)
	}
}

// registerIdentity writes the installer's operator to the database, which needs no other token and works with every controller.
// Each run replaces the previous run's token.
func (in *Installer) registerIdentity(ctx context.Context) error {
	databases, err := in.servers.Databases()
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
	return fsutil.WriteJSON(in.installerContextFile(), own)
}

// installerContextFile returns the context file with which the installer runs the CLI.
func (in *Installer) installerContextFile() string {
	if in.ownToken == "" {
		return in.layout().OperatorFile()
	}
	return filepath.Join(in.layout().TempDir(), "installer.json")
}

// operatorContext returns operator.json for the controller's present address. If the file is lost, it has the mesh's first token.
func (in *Installer) operatorContext() apiclient.ContextFile {
	var file apiclient.ContextFile
	fingerprint := pki.Fingerprint(in.keys.CA.Cert)
	if files.ReadJSON(in.layout().OperatorFile(), &file) != nil || file.Fingerprint != fingerprint {
		file = apiclient.ContextFile{}
	}
	file.Mesh, file.URL, file.Fingerprint, file.Token = in.Mesh, in.controllerURL(), fingerprint, cmp.Or(file.Token, in.keys.Token)
	return file
}

// writeOperatorContext keeps the token of an existing file, which may have replaced the first.
func (in *Installer) writeOperatorContext() error {
	file := in.operatorContext()
	file.Addresses = in.publicController() // the CLI adds the others again
	return fsutil.WriteJSON(in.layout().OperatorFile(), file)
}

func (in *Installer) clientContext() apiclient.ContextFile {
	file := in.operatorContext()
	file.Token = cmp.Or(in.ownToken, file.Token)
	return file
}

func (in *Installer) apiClient() *apiclient.Client { return apiclient.New(in.clientContext()) }
