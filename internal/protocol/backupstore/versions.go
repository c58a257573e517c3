package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/data/restic"
)

// ObjectsPath, followed by MODULE/OBJECT, is where a host gets and puts the objects of a version at the controller.
const ObjectsPath = "/backup-objects/"

// TicketHeader has the ticket of the command that copies an object.
const TicketHeader = "Mesh-Backup-Ticket"

// The prefixes of the objects' names.
const (
	RecordPrefix = "record-" // followed by the backup's ID
	ImagesPrefix = "images-" // followed by the manifest's digest
	SourcePrefix = "source-" // followed by the snapshot's digest
)

const (
	// versionTag differs from meshTag, so that the hosts of earlier releases do not delete these snapshots.
	versionTag = "mesh-version"
	// usesPrefix starts a record's tag uses=OBJECT=SNAPSHOT. A snapshot that no such tag names may be truncated.
	usesPrefix = "uses="
)

// Versions is a listing of the version records in a store, and of the images and source that they use.
type Versions struct {
	store     Store
	snapshots []restic.Snapshot
}

// Versions lists the store's versions.
func (s Store) Versions(ctx context.Context) (Versions, error) {
	snapshots, err := s.snapshotsOfAllWriters(ctx, versionTag)
	if errors.Is(err, restic.ErrUnreadable) { // such an object counts as missing
		err = nil
	}
	return Versions{s, snapshots}, err
}

// find returns the snapshots of an object. A repeated command can have written several.
func (v Versions) find(object string) (ids []string) {
	for _, snapshot := range v.snapshots {
		if slices.Contains(snapshot.Tags, object) {
			ids = append(ids, snapshot.ID)
		}
		id := usedSnapshots(snapshot)[object]
		exists := func(other restic.Snapshot) bool { return strings.HasPrefix(other.ID, id) }
		if id != "" && !slices.Contains(ids, id) && slices.ContainsFunc(v.snapshots, exists) {
			ids = append(ids, id)
		}
	}
	return ids
}

// usedSnapshots returns the snapshots that a record uses, by object.
func usedSnapshots(record restic.Snapshot) map[string]string {
	used := map[string]string{}
	for _, tag := range record.Tags {
		if use, found := strings.CutPrefix(tag, usesPrefix); found {
			object, id, _ := strings.Cut(use, "=")
			used[object] = id
		}
	}
	return used
}

// Has reports whether the store has an object.
func (v Versions) Has(object string) bool { return len(v.find(object)) > 0 }

// Save stores a backup's record, and those of its objects that no earlier record uses. It continues after a failure.
func (v Versions) Save(ctx context.Context, node, backup string, objects []string, get func(context.Context, string, io.Writer) error) (failures error) {
	save := func(object string, tags ...string) string {
		labels := restic.Labels{Host: node, Tags: append(tags, versionTag)}
		summary, err := v.store.BackUpStream(ctx, labels, object, func(ctx context.Context, w io.Writer) error { return get(ctx, object, w) })
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("save %s: %w", object, err))
			return ""
		}
		return summary.Snapshot
	}
	// Release 0.6 deletes the objects that its own backups no longer use, so a later writer does not share them.
	v.snapshots = slices.DeleteFunc(slices.Clone(v.snapshots), func(snapshot restic.Snapshot) bool {
		return !slices.Contains(snapshot.Tags, v.store.ownTag(versionTag))
	})
	tags := []string{RecordPrefix + backup}
	for _, object := range objects {
		ids := v.find(object)
		if len(ids) == 0 {
			ids = append(ids, save(object))
		}
		if ids[0] != "" {
			tags = append(tags, usesPrefix+object+"="+ids[0])
		}
	}
	save(RecordPrefix+backup, tags...)
	return failures
}

// Read calls put with each copy of an object, until it succeeds.
func (v Versions) Read(ctx context.Context, object string, put func(context.Context, string, io.Reader) error) error {
	err := fmt.Errorf("the target lacks %s; choose another backup, or restore only the data", object)
	for _, id := range v.find(object) {
		reader, writer := io.Pipe()
		dumped := make(chan struct{})
		go func() {
			defer close(dumped)
			writer.CloseWithError(v.store.Dump(ctx, id, object, writer))
		}()
		err = put(ctx, object, reader)
		reader.Close()
		if <-dumped; err == nil {
			break
		}
	}
	return err
}

// versionSnapshots returns the IDs of the backups' records and of the snapshots that those use. Some are abbreviated.
func versionSnapshots(snapshots []restic.Snapshot, backups []Backup) (ids []string) {
	for _, snapshot := range snapshots {
		if !slices.ContainsFunc(backups, func(backup Backup) bool { return slices.Contains(snapshot.Tags, RecordPrefix+backup.ID) }) {
			continue
		}
		ids = append(ids, snapshot.ID)
		for _, id := range usedSnapshots(snapshot) {
			ids = append(ids, id)
		}
	}
	return ids
}
