package restore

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

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
)

func (r *restorer) restoreKeys(ctx context.Context) (string, error) {
	if err := restoreInstallationFiles(r.Layout(), r.oldInstallation); err != nil {
		return "", err
	}
	if _, err := r.steps.InstallKeysAndPrograms(ctx); err != nil {
		return "", err
	}
	return "CA, declaration key, identity of node " + r.Node + ", operator credential (operator.json)", nil
}

func (r *restorer) restoreDatabase(ctx context.Context) (string, error) {
	if r.Layout().HandedOver() {
		return "skipped: already restored", nil
	}
	if _, err := r.Servers.PrepareDatabase(ctx); err != nil {
		return "", err
	}
	databases, err := r.Servers.Databases()
	if err != nil {
		return "", err
	}
	// An earlier, interrupted restore may have loaded the database and sent the host a declaration. In that
	// case, keep the database. Reloading the backup would reset the generation counter, and the host would
	// reject the next declaration as already seen.
	if resumed, err := reconcile.Resumed(ctx, databases.Controller, r.state.Epoch); err != nil || resumed {
		return "skipped: already loaded", err
	}
	err = r.withArchive(func(entries *backupfile.Reader) error {
		return reconcile.LoadBackup(ctx, databases, r.backup, func(ctx context.Context, tx pgx.Tx) error {
			if err := r.restoreDatabaseRows(ctx, tx, entries); err != nil {
				return err
			}
			if err := r.returnToTargetKey(ctx, tx); err != nil {
				return err
			}
			return r.RewriteGitURLs(ctx, tx, r.backup.Address)
		})
	})
	return fmt.Sprintf("%d nodes, %d modules", len(r.backup.Nodes), len(r.backup.Held)+len(r.backup.Rebuilt)+len(r.backup.Included)), err
}

// restoreDatabaseRows loads the backup's rows into the database. It skips the tables of the plugins in
// r.options.Plugins.Discard, and prints their names.
func (r *restorer) restoreDatabaseRows(ctx context.Context, tx pgx.Tx, entries *backupfile.Reader) error {
	if len(r.options.Plugins.Discard) == 0 {
		return reconcile.LoadTables(ctx, tx, entries)
	}
	skipped, err := reconcile.LoadExistingTables(ctx, tx, entries)
	for _, name := range skipped {
		fmt.Fprintf(r.Out, "      discarded %s\n", name)
	}
	return err
}

func (r *restorer) gitURLAtBackupTime() string {
	return r.GitServerURLAt(r.backup.Address)
}

func (r *restorer) restoreArtifacts(ctx context.Context) (string, error) {
	if r.Layout().HandedOver() {
		return "skipped: already restored", nil
	}
	client, err := r.Servers.RegistryClient()
	if err != nil {
		return "", err
	}
	defer client.Close()
	defer os.Remove(r.blobTempPath())
	err = r.withArchive(func(entries *backupfile.Reader) error {
		return reconcile.UploadArtifacts(ctx, entries, client, r.spoolBlobToTempFile)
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

func (r *restorer) blobTempPath() string { return filepath.Join(r.Layout().TempDir(), "blob") }

// spoolBlobToTempFile writes content to a temporary file, because an upload may have to read it twice.
func (r *restorer) spoolBlobToTempFile(content io.Reader) (func() (io.ReadCloser, error), error) {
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
func (r *restorer) resumeControlPlane(ctx context.Context) (string, error) {
	if r.state.Rehearsal { // the servers that have run so far connect to nothing, and the earlier phases may download
		if err := r.isolation().Require(); err != nil {
			return "", err
		}
	}
	if !r.Layout().HandedOver() {
		input, err := r.collectRestoredControllerInput(ctx)
		if err != nil {
			return "", err
		}
		first, err := reconcile.Resume(ctx, input)
		if err != nil {
			return "", err
		}
		if err := r.steps.ApplyFirstDeclaration(ctx, first); err != nil {
			return "", err
		}
	}
	return r.steps.HandOver(ctx)
}

func (r *restorer) collectRestoredControllerInput(ctx context.Context) (reconcile.ResumeInput, error) {
	input := reconcile.ResumeInput{Backup: r.backup, Epoch: r.state.Epoch, Address: r.Address, Built: r.built, Recovers: r.state.Recovers}
	input.Rehearsal = r.state.Rehearsal
	var err error
	if input.Config, err = r.ControllerConfig(); err != nil {
		return input, err
	}
	node, report, err := r.steps.DescribeNode(ctx)
	if err != nil {
		return input, err
	}
	input.Host = report
	if len(r.Services.Missing()) == 0 { // only then can the node have left the control plane
		input.Node = &node
	}
	records, err := r.Servers.Backend().DatabaseRecords(ctx)
	if err != nil {
		return input, err
	}
	input.Foundation, input.Registry = records.Resources, records.Registry
	input.Settings = r.steps.MachineSettings()
	input.Given, err = r.ControlPlaneSecrets(input.Config)
	input.Given = append(input.Given, records.Secrets...)
	return input, err
}

// awaitBuilder waits for the restored builder to connect. It returns immediately if the backed-up node had no
// builder.
func (r *restorer) awaitBuilder(ctx context.Context) (string, error) {
	if !slices.ContainsFunc(r.backup.Held, func(m backupfile.Module) bool { return m.Module == controlplane.BuilderModule }) {
		return "skipped: no builder was assigned to " + r.Node, nil
	}
	client := r.APIClient()
	defer client.Close()
	return controlplane.AwaitBuilderIfAssigned(ctx, client, r.Node)
}

// verifyImagesAfterHostReport verifies the running images. It first waits for a report from the host, because
// the restored database does not record which containers are running.
func (r *restorer) verifyImagesAfterHostReport(ctx context.Context) (string, error) {
	client := r.APIClient()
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
	return r.steps.VerifyImages(ctx)
}

// restoreInstallationFiles writes the backed-up files into the installation directory. It does not overwrite
// existing files.
func restoreInstallationFiles(l layout.Layout, backedUp reconcile.Installation) error {
	writeIfMissing := func(name string, text []byte) error {
		if files.Exists(name) {
			return nil
		}
		return fsutil.WriteFile(name, text, 0o600)
	}
	for name, text := range backedUp.Files {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("backup contains a path outside the installation directory: %s", name)
		}
		if err := writeIfMissing(l.Path(filepath.FromSlash(name)), text); err != nil {
			return err
		}
	}
	for _, name := range l.Host().IdentityFiles() {
		text, ok := backedUp.Identity[filepath.Base(name)]
		if !ok {
			return fmt.Errorf("backup is missing identity file %s of node %s", filepath.Base(name), backedUp.Node)
		}
		if err := writeIfMissing(name, text); err != nil {
			return err
		}
	}
	return nil
}
