package appdata

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
)

// repositoryAttempts is how often the hosted repositories are saved while pushes change them.
const repositoryAttempts = 5

// saveCatalogueKey encrypts the key to the recovery key, because the controller has the password of the restic repository.
func (m meshCopier) saveCatalogueKey(ctx context.Context) (api.BackupPart, error) {
	key, err := os.ReadFile(m.Machine.Path(recovery.CatalogueKey))
	if err != nil {
		return m.part, err
	}
	return m.saveStream(ctx, m.part, func(_ context.Context, w io.Writer) error {
		file, err := backupfile.Create(w, m.access.Recipient, m.Time)
		if err != nil {
			return err
		}
		return errors.Join(file.Add(filepath.Base(recovery.CatalogueKey), int64(len(key)), bytes.NewReader(key)), file.Close())
	})
}

// saveRepositories accepts only a snapshot during which nothing was pushed. Another could have a branch without its objects.
func (m meshCopier) saveRepositories(ctx context.Context) (api.BackupPart, error) {
	dir := m.Machine.Path(recovery.Repositories)
	for range repositoryAttempts {
		before := describeRepositories(dir)
		summary, err := m.store.BackUpPath(ctx, m.labels(), dir)
		if err != nil {
			return m.part, err
		}
		if describeRepositories(dir) == before {
			m.part.Snapshot, m.part.Bytes = summary.Snapshot, summary.Bytes
			return m.part, nil
		}
	}
	return m.part, fmt.Errorf("%s kept changing; run mesh backup run %s when nothing is being pushed", dir, api.MeshBackups)
}

// describeRepositories returns a text that changes with any file in dir.
func describeRepositories(dir string) string {
	var text strings.Builder
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, _ error) error { // restic reports what is unreadable
		if info != nil {
			fmt.Fprintln(&text, path, info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return text.String()
}
