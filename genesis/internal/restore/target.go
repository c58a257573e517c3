package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/registry"
)

// progressInterval is the time between the lines that a long download prints.
const progressInterval = 10 * time.Second

// backupTarget reads the mesh's own backups at a target.
type backupTarget struct {
	backupstore.Target
	key   backupfile.Key // opens the repositories, the credentials and the modules' secrets
	store backupstore.Store
	// backups holds the one to restore, followed by the older ones.
	backups []backupstore.Backup
	state   *os.File // the downloaded [recovery.PartState]
}

// openTarget validates r.options.From. The S3 options describe that bucket, and also the registry's if they name one.
func (r *restorer) openTarget() error {
	if request := r.options.Workstation; request.Stage != "" {
		r.target = &backupTarget{Target: request.Target}
		return backupstore.CheckTarget(request.Target)
	}
	target, options := backupstore.Target{Location: r.options.From}, r.External
	if !backupstore.IsDirectory(r.options.From) {
		target.Region = options.S3Region
		if options.S3CredentialsFile != "" {
			text, err := os.ReadFile(options.S3CredentialsFile)
			if err == nil {
				target.AccessKey, target.SecretKey, err = external.ParseS3Credentials(string(text))
			}
			if err != nil {
				return fmt.Errorf("--s3-credentials-file: %w", err)
			}
		}
		if options.S3CA != "" {
			text, err := os.ReadFile(options.S3CA)
			if err != nil {
				return fmt.Errorf("--s3-ca: %w", err)
			}
			target.CA = string(text)
		}
		if options.S3 == "" {
			r.External.S3Region, r.External.S3CredentialsFile, r.External.S3CA = "", "", ""
		}
	}
	if err := backupstore.CheckTarget(target); err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	r.target = &backupTarget{Target: target}
	return nil
}

// listBackups finds the key of the target, and returns the mesh's backups.
func (r *restorer) listBackups(ctx context.Context) (backups []backupstore.Backup, err error) {
	t := r.target
	for _, key := range r.recoveryKeys() {
		t.key = key
		var found backupstore.MeshBackups
		found, err = backupstore.FindMeshBackups(ctx, t.Target, key.TargetSecret(), key.Recipient(), func(warning string) {
			fmt.Fprintln(r.Out, "      warning:", warning)
		})
		if !errors.Is(err, restic.ErrWrongPassword) {
			t.Target = found.Target
			t.store = found.Store
			if r.options.BackupID != "" || r.state.AtTarget != "" { // only its ID selects a stale backup
				return append(found.Backups, found.Stale...), err
			}
			return found.Backups, err
		}
	}
	return nil, err
}

// returnToTargetKey undoes a replacement of the recovery key that had not reached the target. Backups continue at that target,
// and the restored controller may be one that would encrypt them to two keys.
func (r *restorer) returnToTargetKey(ctx context.Context, tx pgx.Tx) error {
	if r.target == nil {
		return nil
	}
	changed, err := reconcile.ResetRecoveryKey(ctx, tx, r.target.key.Recipient())
	if err != nil {
		return err
	}
	if changed {
		fmt.Fprintf(r.Out, "      warning: the mesh returns to the target's recovery key %.24s…; to replace it, see docs/operations/backup.md#replace-the-recovery-key\n",
			r.target.key.Recipient())
	}
	return nil
}

// downloadState chooses a backup, and downloads its state to a file that disappears with this process. An interrupted restore
// keeps its backup, even if there is a newer one.
func (r *restorer) downloadState(ctx context.Context) error {
	t := r.target
	backups, err := r.listBackups(ctx)
	switch {
	case errors.Is(err, restic.ErrWrongPassword):
		return fmt.Errorf("%w; pass the key that mesh backup target was given", err)
	case errors.Is(err, restic.ErrNoAccess):
		return fmt.Errorf("%w; pass a key for the bucket in --s3-credentials-file", err)
	case errors.Is(err, restic.ErrNoRepository):
		return fmt.Errorf("%w; mount the target, and pass the location that mesh backup target was given", err)
	case err != nil:
		return err
	}
	id := cmp.Or(r.options.BackupID, r.state.AtTarget)
	i := slices.IndexFunc(backups, func(b backupstore.Backup) bool { return len(b.Parts) > 0 && b.ID == cmp.Or(id, b.ID) })
	if i < 0 && id == "" {
		return errors.New("the target has no backup of the mesh")
	}
	if i < 0 {
		return fmt.Errorf("the target has no backup %s; mesh backup fetch lists them", id)
	}
	chosen := backups[i]
	t.backups = slices.DeleteFunc(backups[i:], func(b backupstore.Backup) bool { return b.Stale && !chosen.Stale })
	if t.state, err = os.CreateTemp(fsutil.NearestExistingPath(r.Dir), ".mesh-backup-"); err != nil {
		return err
	}
	if err := os.Remove(t.state.Name()); err != nil {
		return err
	}
	return r.readPart(ctx, recovery.PartState, func(content io.Reader) error {
		return backupfile.Join(t.state, content, t.key)
	})
}

// find returns the newest backup that has a part, or nil. A failed step leaves a backup without it.
func (t *backupTarget) find(name string) (*backupstore.Backup, backupstore.Part) {
	for _, b := range t.backups {
		if i := slices.IndexFunc(b.Parts, func(part backupstore.Part) bool { return part.Name == name }); i >= 0 {
			return &b, b.Parts[i]
		}
	}
	return nil, backupstore.Part{}
}

// hasImages reports whether the target has what a recovery of the modules needs.
func (t *backupTarget) hasImages() bool {
	backup, _ := t.find(recovery.PartImages)
	return backup != nil
}

// choosePart returns a part without a snapshot if the target has none. It warns unless the part is from the chosen backup.
func (r *restorer) choosePart(name string) backupstore.Part {
	from, part := r.target.find(name)
	switch {
	case from == nil:
		fmt.Fprintf(r.Out, "      warning: the backup has no %s; see docs/operations/backup.md#recover-the-mesh-from-a-file\n", name)
	case from.ID != r.target.backups[0].ID:
		fmt.Fprintf(r.Out, "      warning: the backup has no %s, so they are those of %s\n", name, from.Time.UTC().Format(time.RFC3339))
	}
	return part
}

// readPart calls read with the content of a part, if the target has it.
func (r *restorer) readPart(ctx context.Context, name string, read func(io.Reader) error) error {
	part := r.choosePart(name)
	if part.Snapshot == "" {
		return nil
	}
	meter := bytemeter.New(progressInterval, func(done int64) {
		fmt.Fprintf(r.Out, "      %s: %d of %d MiB\n", part.Name, done>>20, part.Bytes>>20)
	})
	err := r.target.store.ReadPart(ctx, part, func(content io.Reader) error { return read(io.TeeReader(content, meter)) })
	if err != nil {
		return fmt.Errorf("restore the backup's %s: %w", name, err)
	}
	return nil
}

// restoreImages loads the images at the target, and adds the builds that thereby need no repetition to the backup's summary.
func (r *restorer) restoreImages(ctx context.Context, client *registry.Client) error {
	err := r.readPart(ctx, recovery.PartImages, func(content io.Reader) error {
		return client.LoadArchive(ctx, content, func(registry.Piece) bool { return true })
	})
	if err != nil {
		return err
	}
	for _, m := range r.backup.Rebuilt {
		missing, err := client.MissingContent(ctx, registry.ManifestRepository(m.Module), m.Digest)
		if err != nil {
			return err
		}
		if len(missing) == 0 {
			r.backup.Releases = append(r.backup.Releases, backupfile.Release{Module: m.Module, Digest: m.Digest, Current: true})
		}
	}
	return nil
}

func (r *restorer) restoreCatalogueKey(ctx context.Context) error {
	return r.readPart(ctx, recovery.PartCredentials, func(content io.Reader) error {
		entries, err := backupfile.Open(content, r.target.key)
		if err != nil {
			return err
		}
		defer entries.Close()
		if _, _, err := entries.Next(); err != nil {
			return err
		}
		key, err := io.ReadAll(entries)
		if err != nil {
			return err
		}
		return fsutil.WriteFile(r.Layout().NodePath(recovery.CatalogueKey), key, 0o600)
	})
}

// restoreRepositories puts each hosted repository in place atomically, unless an earlier run has.
func (r *restorer) restoreRepositories(ctx context.Context) error {
	part := r.choosePart(recovery.PartRepositories)
	if part.Snapshot == "" {
		return nil
	}
	dir := r.Layout().NodePath(layout.Repositories)
	staging := dir + ".restore"
	defer os.RemoveAll(staging)
	if err := errors.Join(os.RemoveAll(staging), r.target.store.Restore(ctx, part.Snapshot, staging)); err != nil {
		return fmt.Errorf("restore the hosted repositories: %w", err)
	}
	restored := filepath.Join(staging, filepath.Base(dir))
	entries, err := os.ReadDir(restored)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		switch from, to := filepath.Join(restored, entry.Name()), filepath.Join(dir, entry.Name()); {
		case !files.Exists(to):
			err = errors.Join(err, os.Rename(from, to))
		case entry.Name() == gitserve.GoProxy: // it has the installer's modules, but not those that users have published
			err = errors.Join(err, fsutil.CopyChangedFiles(from, to))
		}
	}
	return err
}
