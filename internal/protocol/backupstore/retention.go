package backupstore

import (
	"fmt"
	"slices"
	"time"
)

// Retention selects the backups to keep. A backup stays if any field selects it.
type Retention struct {
	Last                   int      // the newest ones
	Hours                  int      // all those of that many hours before the newest
	Daily, Weekly, Monthly int      // the last of each recent UTC day, week and month that has one
	IDs                    []string // of further backups
}

// Retain applies a retention policy to backups that are sorted newest first. It always keeps the newest.
//
// The rules are those of restic forget, which cannot be used: it selects snapshots one by one, so the part of a failed
// backup could displace that of a complete one.
func Retain(backups []Backup, keep Retention) (kept []Backup) {
	rules := []struct {
		left   int
		period func(time.Time) string
		last   string
	}{
		{left: keep.Daily, period: func(t time.Time) string { return t.Format(time.DateOnly) }},
		{left: keep.Weekly, period: func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) }},
		{left: keep.Monthly, period: func(t time.Time) string { return t.Format("2006-01") }},
	}
	for i, backup := range backups {
		isRecent := backups[0].Time.Sub(backup.Time) < time.Duration(keep.Hours)*time.Hour
		selected := i < max(keep.Last, 1) || isRecent || slices.Contains(keep.IDs, backup.ID)
		for j := range rules {
			rule := &rules[j]
			if period := rule.period(backup.Time.UTC()); rule.left > 0 && period != rule.last {
				rule.left, rule.last, selected = rule.left-1, period, true
			}
		}
		if selected {
			kept = append(kept, backup)
		}
	}
	return kept
}

// retainWithStale is [Retain] for backups that [Writers.MarkStale] has sorted. The stale ones displace no other, and stay for as long
// as the policy would keep them among all.
func retainWithStale(backups []Backup, keep Retention) []Backup {
	valid, _ := splitStale(backups)
	byTime := slices.SortedFunc(slices.Values(backups), func(a, b Backup) int { return b.Time.Compare(a.Time) })
	stale := slices.DeleteFunc(Retain(byTime, keep), func(backup Backup) bool { return !backup.Stale })
	return append(Retain(valid, keep), stale...)
}
