package backupstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrClaimPending means that a restored mesh could not store its record. Its next claim tries again, even without [Claim.Force].
var ErrClaimPending = errors.New("the mesh is not yet the target's writer")

// Claim is a mesh's request to write to a target.
type Claim struct {
	Mesh  string    // random letters and digits, which change when the mesh is restored
	Epoch int64     // of the mesh's last restore, or 0
	Time  time.Time // on the clock that also dates the mesh's backups
	Force bool      // take the target from any writer
}

// Writer records that a mesh has taken a target. The zero value stands for the first mesh, which needs no record.
type Writer struct {
	Number int
	Mesh   string
	Epoch  int64
	Since  time.Time
}

// ReplacedError refuses a mesh that is no longer the target's writer.
type ReplacedError struct{ By Writer }

func (e *ReplacedError) Error() string {
	return fmt.Sprintf("another mesh has been the target's writer since %s", e.By.Since.UTC().Format(time.RFC3339))
}

// Writers are the records at a target, in any order.
type Writers []Writer

// Current returns the writer with the highest number. Simultaneous claims can get the same one, and the later restore then wins.
func (w Writers) Current() Writer {
	if len(w) == 0 {
		return Writer{}
	}
	return slices.MaxFunc(w, func(a, b Writer) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Mesh, b.Mesh))
	})
}

// Check returns a [ReplacedError] unless the claim is that of the current writer.
func (w Writers) Check(claim Claim) error {
	isFirstMesh := len(w) == 0 && claim.Epoch == 0
	if isFirstMesh || w.Current().Mesh == claim.Mesh {
		return nil
	}
	return &ReplacedError{By: w.Current()}
}

// Next returns the record that a claim adds, if it adds one.
func (w Writers) Next(claim Claim) (_ Writer, adds bool) {
	if w.Check(claim) == nil {
		return Writer{}, false
	}
	if !claim.Force && !w.isNewRecovery(claim) {
		return Writer{}, false
	}
	return Writer{Number: w.Current().Number + 1, Mesh: claim.Mesh, Epoch: claim.Epoch, Since: claim.Time}, true
}

// isNewRecovery reports whether the claim is the first of a restored mesh, and no mesh that was restored later has the target.
func (w Writers) isNewRecovery(claim Claim) bool {
	hasWritten := slices.ContainsFunc(w, func(writer Writer) bool { return writer.Mesh == claim.Mesh })
	return claim.Epoch > 0 && !hasWritten && claim.Epoch >= w.Current().Epoch
}

// MarkStale sets [Backup.Stale], and sorts the stale backups after the others. Each group has the newest first.
func (w Writers) MarkStale(backups []Backup) {
	for i, backup := range backups {
		backups[i].Stale = slices.ContainsFunc(w, func(later Writer) bool {
			return later.Number > backup.Writer && backup.Time.After(later.Since)
		})
	}
	slices.SortStableFunc(backups, func(a, b Backup) int {
		switch {
		case a.Stale == b.Stale:
			return b.Time.Compare(a.Time)
		case a.Stale:
			return 1
		}
		return -1
	})
}

// splitStale divides backups that [Writers.MarkStale] has sorted.
func splitStale(backups []Backup) (valid, stale []Backup) {
	i := slices.IndexFunc(backups, func(backup Backup) bool { return backup.Stale })
	if i < 0 {
		return backups, nil
	}
	return backups[:i:i], backups[i:]
}

// Claim returns the store through which a mesh writes, after taking the target if the claim allows that. It returns a
// [ReplacedError] if another mesh is the writer.
func (s Store) Claim(ctx context.Context, claim Claim) (Store, error) {
	writers, err := readWriters(ctx, s.target)
	if err != nil {
		return s, err
	}
	if next, adds := writers.Next(claim); adds {
		err := addWriter(ctx, s.target, next)
		if err != nil && writers.isNewRecovery(claim) {
			return s, fmt.Errorf("%w: %w", ErrClaimPending, err)
		}
		if err != nil {
			return s, err
		}
		if writers, err = readWriters(ctx, s.target); err != nil { // another mesh may have added one meanwhile
			return s, err
		}
		writers = append(writers, next) // a store's listing can lag behind its writes
	}
	if err := writers.Check(claim); err != nil {
		return s, err
	}
	s.claim = &claim
	s.writer = writers.Current().Number
	return s, nil
}
