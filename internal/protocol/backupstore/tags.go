package backupstore

import (
	"context"
	"io"
	"slices"

	"github.com/mesh-control/mesh/internal/data/restic"
)

const (
	meshTag = "mesh" // marks the snapshots that [Store.Expire] may delete
	// recoveredSuffix follows meshTag and versionTag in the snapshots of every writer but the first. Release 0.6 knows no writers,
	// and would otherwise expire the backups of the mesh that has replaced it.
	recoveredSuffix = "-recovered"
)

// ownTag returns meshTag or versionTag as the store's writer spells it.
func (s Store) ownTag(tag string) string {
	if s.writer == 0 {
		return tag
	}
	return tag + recoveredSuffix
}

func (s Store) ownLabels(labels restic.Labels) restic.Labels {
	labels.Tags = slices.Clone(labels.Tags)
	for i, tag := range labels.Tags {
		if tag == meshTag || tag == versionTag {
			labels.Tags[i] = s.ownTag(tag)
		}
	}
	return labels
}

// BackUpPath is [restic.Repository.BackUpPath] with the tags of the store's writer.
func (s Store) BackUpPath(ctx context.Context, labels restic.Labels, path string, exclude ...string) (restic.Summary, error) {
	return s.Repository.BackUpPath(ctx, s.ownLabels(labels), path, exclude...)
}

// BackUpStream is [restic.Repository.BackUpStream] with the tags of the store's writer.
func (s Store) BackUpStream(ctx context.Context, labels restic.Labels, name string, write func(context.Context, io.Writer) error) (restic.Summary, error) {
	return s.Repository.BackUpStream(ctx, s.ownLabels(labels), name, write)
}

// snapshotsOfAllWriters lists the snapshots that have one of the tags, in either spelling.
func (s Store) snapshotsOfAllWriters(ctx context.Context, tags ...string) ([]restic.Snapshot, error) {
	var spellings []string
	for _, tag := range tags {
		spellings = append(spellings, tag, tag+recoveredSuffix)
	}
	return s.Snapshots(ctx, spellings...)
}
