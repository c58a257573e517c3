package appdata

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/command"
)

// saveVersion copies the run's version from the controller to the target. A failure is only reported, because a backup of
// the data alone is better than none.
func (t *task) saveVersion(ctx context.Context) {
	if t.Version == nil {
		return
	}
	versions, err := t.store.Versions(ctx)
	if err == nil {
		err = versions.Save(ctx, t.Node, t.Run, t.Version.Objects, t.getObject)
	}
	if err != nil {
		t.notes = append(t.notes, fmt.Sprintf("the backup has the data, but not the whole version: %v", err))
	}
}

// sendRecords gives the controller the version records that it lacks. A backup's data can be restored without one.
func (t *task) sendRecords(ctx context.Context, backups []backupstore.Backup) error {
	if t.Version == nil {
		return nil
	}
	unknown := slices.DeleteFunc(slices.Clone(backups), func(b backupstore.Backup) bool { return slices.Contains(t.Version.Known, b.ID) })
	if len(unknown) == 0 {
		return nil
	}
	versions, err := t.store.Versions(ctx)
	if err != nil {
		return err
	}
	for _, backup := range unknown {
		if object := backupstore.RecordPrefix + backup.ID; versions.Has(object) {
			if err := versions.Read(ctx, object, t.putObject); err != nil {
				t.notes = append(t.notes, fmt.Sprintf("cannot read the version of backup %s: %v", backup.ID, err))
			}
		}
	}
	return nil
}

// sendObjects gives the controller the images and source of a version.
func (t *task) sendObjects(ctx context.Context) error {
	if t.Version == nil {
		return command.Refuse(command.Malformed, "the command names no version")
	}
	versions, err := t.store.Versions(ctx)
	if err != nil {
		return err
	}
	for _, object := range t.Version.Objects {
		if strings.HasPrefix(object, backupstore.SourcePrefix) && !versions.Has(object) {
			continue // the module can run without it, and the controller reports that it is missing
		}
		if err := versions.Read(ctx, object, t.putObject); err != nil {
			return err
		}
	}
	return nil
}

func (t *task) getObject(ctx context.Context, object string, w io.Writer) error {
	return t.callController(ctx, http.MethodGet, backupstore.ObjectsPath+t.Module+"/"+object, nil, w)
}

func (t *task) putObject(ctx context.Context, object string, r io.Reader) error {
	return t.callController(ctx, http.MethodPut, backupstore.ObjectsPath+t.Module+"/"+object, r, io.Discard)
}
