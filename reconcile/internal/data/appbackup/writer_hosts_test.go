package appbackup

import (
	"errors"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
)

// oldServerPrefix starts the IDs of the backups that [mesh.backUpOnOldServer] writes. No run's ID has a hyphen.
const oldServerPrefix = "old-"

// writerRecords is what the simulated targets know about their writers.
type writerRecords struct {
	writers  map[string]backupstore.Writers // by location
	writerOf map[string]int                 // by backup
}

func (m *mesh) sharedWriterRecords() *writerRecords {
	if first := m.hosts[nodeNames[0]]; first != nil {
		return first.writerRecords
	}
	return &writerRecords{writers: map[string]backupstore.Writers{}, writerOf: map[string]int{}}
}

// claimTarget returns the writer that has replaced the command's mesh, or nil.
func (h *host) claimTarget(in command.BackupIn) *api.BackupWriter {
	if in.Claim == nil {
		return nil
	}
	location := h.access.Target.Location
	claim := backupindex.Claim(in)
	if next, adds := h.writers[location].Next(claim); adds {
		h.writers[location] = append(h.writers[location], next)
	}
	if replaced, ok := errors.AsType[*backupstore.ReplacedError](h.writers[location].Check(claim)); ok {
		return &api.BackupWriter{Number: replaced.By.Number, Since: replaced.By.Since}
	}
	return nil
}

// listBackups marks the stale backups, and leaves them in their places.
func (h *host) listBackups(module string) []api.DataBackup {
	backups := slices.Clone(h.stored[module])
	for i, backup := range backups {
		index := []backupstore.Backup{{Time: backup.Time, Writer: h.writerOf[backup.ID]}}
		h.writers[h.access.Target.Location].MarkStale(index)
		backups[i].Stale = index[0].Stale
	}
	return backups
}

// backUpOnOldServer adds a backup of the module's oldest data, as a replaced server of release 0.6 does. It returns the ID.
func (m *mesh) backUpOnOldServer(module string) string {
	stored := m.stored[module]
	backup := stored[len(stored)-1]
	backup.ID = oldServerPrefix + strconv.Itoa(len(stored))
	backup.Time = m.Now()
	m.stored[module] = slices.Insert(stored, 0, backup)
	return backup.ID
}

// recordEpoch completes a restore of the mesh as the extension backup does. Without it, the mesh is the one that was backed up.
func (m *mesh) recordEpoch() {
	m.exec(`INSERT INTO mesh.epochs (epoch, backup, made_at) VALUES ($1, '', mesh.mesh_now())`, m.epoch)
}
