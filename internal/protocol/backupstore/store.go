package backupstore

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/data/restic"
)

const indexPrefix = "index="

// Store holds the backups of one module. Only one process may write to it at a time.
type Store struct {
	restic.Repository
	target Target
	claim  *Claim // set by [Store.Claim]
	writer int    // the number of that claim's mesh
}

// PartLabels returns the labels for a snapshot that is to be part of a backup.
func PartLabels(node, backup string) restic.Labels {
	return restic.Labels{Host: node, Tags: []string{meshTag, "backup=" + backup}}
}

// StreamName returns the file name for a kind of part that is saved as a stream.
func StreamName(kind string) string {
	if kind == meshKind {
		return "mesh.backup"
	}
	return "database.dump"
}

// Record writes the index of a backup whose parts have been saved.
func (s Store) Record(ctx context.Context, node string, backup Backup) error {
	backup.Writer = s.writer
	index, err := json.Marshal(backup)
	if err != nil {
		return err
	}
	labels := PartLabels(node, backup.ID)
	labels.Tags = append(labels.Tags, indexPrefix+base64.RawURLEncoding.EncodeToString(index))
	_, err = s.BackUpStream(ctx, labels, "index.json", func(_ context.Context, w io.Writer) error {
		_, err := w.Write(index)
		return err
	})
	return err
}

// List returns the intact backups, newest first, and the stale ones last. It fails if there are only damaged ones, so an empty list
// means that there are none.
func (s Store) List(ctx context.Context) ([]Backup, error) {
	snapshots, unreadable := s.snapshotsOfAllWriters(ctx, meshTag)
	if unreadable != nil && !errors.Is(unreadable, restic.ErrUnreadable) {
		return nil, unreadable
	}
	backups, err := readIndexes(snapshots)
	if err != nil {
		return nil, err
	}
	if len(backups) == 0 {
		return nil, unreadable
	}
	writers, err := readWriters(ctx, s.target)
	if err != nil {
		return nil, err
	}
	writers.MarkStale(backups)
	return backups, nil
}

// Expire deletes the backups that keep does not select, and whatever failed backups have left behind. It returns the
// remaining backups, sorted as by [Store.List]. It deletes nothing while a snapshot is unreadable, because that backup would
// look incomplete.
func (s Store) Expire(ctx context.Context, keep Retention) ([]Backup, error) {
	snapshots, err := s.snapshotsOfAllWriters(ctx, meshTag, versionTag)
	if err != nil {
		return nil, err
	}
	all, err := readIndexes(snapshots)
	if err != nil {
		return nil, err
	}
	writers, err := readWriters(ctx, s.target) // after the snapshots, so that none of those is from a writer that this has missed
	if err != nil {
		return nil, err
	}
	if s.claim != nil {
		if err := writers.Check(*s.claim); err != nil {
			return nil, err
		}
	}
	writers.MarkStale(all)
	kept := retainWithStale(all, keep)
	versions := versionSnapshots(snapshots, kept)
	var expired []string
	for _, snapshot := range snapshots {
		isKeptVersion := slices.ContainsFunc(versions, func(id string) bool { return strings.HasPrefix(snapshot.ID, id) })
		if !isKeptVersion && !slices.ContainsFunc(kept, func(backup Backup) bool { return belongsTo(snapshot, backup) }) {
			expired = append(expired, snapshot.ID)
		}
	}
	return kept, s.Forget(ctx, expired)
}

func belongsTo(snapshot restic.Snapshot, backup Backup) bool {
	if indexTag(snapshot) != "" {
		return slices.Contains(snapshot.Tags, "backup="+backup.ID)
	}
	return slices.ContainsFunc(backup.Parts, func(part Part) bool { return strings.HasPrefix(snapshot.ID, part.Snapshot) })
}

func indexTag(snapshot restic.Snapshot) string {
	for _, tag := range snapshot.Tags {
		if index, ok := strings.CutPrefix(tag, indexPrefix); ok {
			return index
		}
	}
	return ""
}

// readIndexes returns the backups that have all their parts, newest first. An interrupted [Store.Expire] can leave an
// index without them.
func readIndexes(snapshots []restic.Snapshot) ([]Backup, error) {
	var backups []Backup
	for _, snapshot := range snapshots {
		tag := indexTag(snapshot)
		if tag == "" {
			continue
		}
		var backup Backup
		index, err := base64.RawURLEncoding.DecodeString(tag)
		if err := errors.Join(err, json.Unmarshal(index, &backup)); err != nil {
			return nil, fmt.Errorf("read the index in snapshot %s: %w; delete it with restic forget", snapshot.ID, err)
		}
		incomplete := slices.ContainsFunc(backup.Parts, func(part Part) bool {
			return !slices.ContainsFunc(snapshots, func(s restic.Snapshot) bool { return part.Snapshot != "" && strings.HasPrefix(s.ID, part.Snapshot) })
		})
		repeated := slices.ContainsFunc(backups, func(other Backup) bool { return other.ID == backup.ID })
		if !incomplete && !repeated {
			backups = append(backups, backup)
		}
	}
	slices.SortFunc(backups, func(a, b Backup) int { return b.Time.Compare(a.Time) })
	return backups, nil
}
