package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/recovery"
	"github.com/mesh-control/mesh/internal/upload"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

func (r *Restorer) restoreKeys(ctx context.Context) (string, error) {
	if err := restoreInstallationFiles(r.layout(), r.installation); err != nil {
		return "", err
	}
	if _, err := r.installKeysAndPrograms(ctx); err != nil {
		return "", err
	}
	return "CA, declaration key, identity of node " + r.Node + ", operator credential (operator.json)", nil
}

func (r *Restorer) restoreDatabase(ctx context.Context) (string, error) {
	if r.layout().HandedOver() {
		return "skipped: already restored", nil
	}
	if _, err := r.servers.PrepareDatabase(ctx); err != nil {
		return "", err
	}
	databases, err := r.servers.Databases()
	if err != nil {
		return "", err
	}
	// An earlier, interrupted restore may have loaded the database and sent the host a declaration. In that
	// case, keep the database. Reloading the backup would reset the generation counter, and the host would
	// reject the next declaration as already seen.
	if resumed, err := reconcile.Resumed(ctx, databases.Controller, r.state.Epoch); err != nil || resumed {
		return "skipped: already loaded", err
	}
	err = r.withArchive(func(entries *archive.Reader) error {
		return reconcile.LoadBackup(ctx, databases, r.backup, func(ctx context.Context, tx pgx.Tx) error {
			if err := r.restoreDatabaseRows(ctx, tx, entries); err != nil {
				return err
			}
			if err := r.returnToTargetKey(ctx, tx); err != nil {
				return err
			}
			return r.rewriteGitURLs(ctx, tx, r.backup.Address)
		})
	})
	return fmt.Sprintf("%d nodes, %d modules", len(r.backup.Nodes), len(r.backup.Held)+len(r.backup.Rebuilt)+len(r.backup.Included)), err
}

// restoreDatabaseRows loads the backup's rows into the database. It skips the tables of the plugins in
// r.Plugins.Discard, and prints their names.
func (r *Restorer) restoreDatabaseRows(ctx context.Context, tx pgx.Tx, entries *archive.Reader) error {
	if len(r.Plugins.Discard) == 0 {
		return backup.Load(ctx, tx, entries)
	}
	skipped, err := backup.LoadExisting(ctx, tx, entries)
	for _, name := range skipped {
		fmt.Fprintf(r.Out, "      discarded %s\n", name)
	}
	return err
}

// rewriteGitURLs moves the repositories on the built-in git server to its new address.
func (in *Installer) rewriteGitURLs(ctx context.Context, tx pgx.Tx, oldAddress string) error {
	from, to := in.gitServerURLAt(oldAddress), in.gitServerURL()
	snapshots := func(server string) string {
		return strings.Replace(server, "http://", "https://", 1) + upload.PathPrefix
	}
	err := errors.Join(catalogue.RewriteRepositoryURLs(ctx, tx, from+"/", to+"/"), catalogue.RewriteRepositoryURLs(ctx, tx, snapshots(from), snapshots(to)))
	if err != nil {
		return err
	}
	return inventory.RewritePasswordURLs(ctx, tx, from+"/", to+"/")
}

func (r *Restorer) gitURLAtBackupTime() string {
	return r.gitServerURLAt(r.backup.Address)
}

func (r *Restorer) restoreArtifacts(ctx context.Context) (string, error) {
	if r.layout().HandedOver() {
		return "skipped: already restored", nil
	}
	client, err := r.servers.RegistryClient()
	if err != nil {
		return "", err
	}
	defer client.Close()
	defer os.Remove(r.blobTempPath())
	err = r.withArchive(func(entries *archive.Reader) error {
		return backup.Artifacts(ctx, entries, client, r.spoolBlobToTempFile)
	})
	if err != nil {
		return "", err
	}
	if r.state.Recovers {
		if err := errors.Join(r.restoreCatalogueKey(ctx), r.restoreRepositories(ctx), r.restoreImages(ctx, client)); err != nil {
			return "", err
		}
	}
	for _, release := range r.backup.Releases {
		if !release.Current {
			continue
		}
		// Tag the manifest as the module's newest. Dockerfiles that use this module as a base image resolve
		// it through that tag.
		if err := client.SetNewest(ctx, release.Module, release.Digest); err != nil {
			return "", err
		}
	}
	for _, m := range r.backup.Held {
		if err := r.saveRestoredResult(ctx, client, m); err != nil {
			return "", err
		}
	}
	return strings.Join(moduleNames(r.backup.Held), ", "), nil
}

func (r *Restorer) blobTempPath() string { return filepath.Join(r.layout().TempDir(), "blob") }

// spoolBlobToTempFile writes content to a temporary file, because an upload may have to read it twice.
func (r *Restorer) spoolBlobToTempFile(content io.Reader) (func() (io.ReadCloser, error), error) {
	name := r.blobTempPath()
	file, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(file, content)
	return func() (io.ReadCloser, error) { return os.Open(name) }, errors.Join(err, file.Close())
}

// resumeControlPlane starts the controller on the restored database and waits for it to respond. It first
// records a new epoch, so that hosts reject the old controller. It then has the local mesh-host apply the
// first declaration of that epoch.
func (r *Restorer) resumeControlPlane(ctx context.Context) (string, error) {
	if !r.layout().HandedOver() {
		input, err := r.collectRestoredControllerInput(ctx)
		if err != nil {
			return "", err
		}
		if r.state.Recovers {
			ctx = recovery.Request(ctx)
		}
		first, err := reconcile.Resume(ctx, input)
		if err != nil {
			return "", err
		}
		if err := r.applyFirstDeclaration(ctx, first); err != nil {
			return "", err
		}
	}
	return r.handOverToController(ctx)
}

func (r *Restorer) collectRestoredControllerInput(ctx context.Context) (reconcile.ResumeInput, error) {
	input := reconcile.ResumeInput{Backup: r.backup, Epoch: r.state.Epoch, Address: r.Address, Built: r.built}
	var err error
	if input.Config, err = r.controllerConfig(); err != nil {
		return input, err
	}
	if len(r.services.Missing()) == 0 { // only then can the node have left the control plane
		input.Node = &api.NodeAddIn{}
		if *input.Node, input.Host, err = r.describeNode(ctx); err != nil {
			return input, err
		}
	}
	records, err := r.servers.Backend().DatabaseRecords(ctx)
	if err != nil {
		return input, err
	}
	input.Foundation, input.Registry = records.Resources, records.Registry
	input.Settings = r.machineSpecificModuleSettings()
	input.Given, err = r.controlPlaneSecrets(input.Config)
	input.Given = append(input.Given, records.Secrets...)
	return input, err
}

// awaitBuilder waits for the restored builder to connect. It returns immediately if the backed-up node had no
// builder.
func (r *Restorer) awaitBuilder(ctx context.Context) (string, error) {
	if !slices.ContainsFunc(r.backup.Held, func(m archive.Module) bool { return m.Module == controlplane.BuilderModule }) {
		return "skipped: no builder was assigned to " + r.Node, nil
	}
	client := r.apiClient()
	defer client.Close()
	return controlplane.AwaitBuilderIfAssigned(ctx, client, r.Node)
}

// verifyImagesAfterHostReport verifies the running images. It first waits for a report from the host, because
// the restored database does not record which containers are running.
func (r *Restorer) verifyImagesAfterHostReport(ctx context.Context) (string, error) {
	client := r.apiClient()
	defer client.Close()
	waitCtx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	_, err := retry.Do(waitCtx, func() (string, error) {
		shown, err := api.NodeShow.Do(waitCtx, client, api.NodeRef{Node: r.Node})
		if err == nil && (len(shown.Resources) == 0 || shown.Node.State == api.NodePushed) {
			err = fmt.Errorf("node %s has not reported its resources yet", r.Node)
		}
		return "", err
	})
	if err != nil {
		return "", err
	}
	return r.verifyImages(ctx)
}
