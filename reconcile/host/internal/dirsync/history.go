package dirsync

import (
	"os"
	"slices"
	"syscall"
)

const (
	maxEarlierVersions = 200    // bounds the history of each path
	maxRemovedPaths    = 20_000 // bounds the paths that the history has and the source lacks
)

// history lets Sync recognise its own earlier files after a restore, which replaces the directory with that of a backup. They would
// otherwise count as the container's changes: the old code would serve, and the next edit would conflict with it.
type history struct {
	Inode   uint64              `json:"inode"`   // of the directory at the last sync
	Earlier map[string][]string `json:"earlier"` // by path, the fingerprints that Sync has replaced
}

// WasReplaced reports whether dir is another directory than at its last [Sync], and so needs the next one.
func WasReplaced(dir string) bool {
	var past history
	if err := readRecord(recordsOf(dir)+".history", &past); err != nil {
		return false
	}
	info, err := os.Stat(dir)
	if err != nil {
		return false
	}
	return len(past.Earlier) > 0 && inodeOf(info) != past.Inode
}

func inodeOf(info os.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }

// recogniseRestored records in synced which earlier versions a replaced directory has. In the same directory, an earlier content is
// the container's choice, and stays.
func (h *history) recogniseRestored(target *targetDir, synced syncedFingerprints, protected map[string]bool) error {
	info, err := target.Stat(".")
	if err != nil {
		return err
	}
	inode := inodeOf(info)
	if inode == h.Inode {
		return nil
	}
	h.Inode = inode
	for name, earlier := range h.Earlier {
		if protected[name] || synced[name] == nil {
			continue
		}
		current, err := fingerprint(target.Root, name)
		if err != nil {
			return err
		}
		if slices.Contains(earlier, current) {
			synced[name] = []string{current}
		}
	}
	return nil
}

// addReplaced adds the versions that a sync to sourceSums replaces or removes. A rollback brings a removed file back, which the
// container may have recreated by then.
func (h *history) addReplaced(synced syncedFingerprints, sourceSums map[string]string) {
	next := map[string][]string{}
	for name, earlier := range h.Earlier {
		if sourceSums[name] == absent {
			next[name] = earlier
		}
	}
	if len(next) > maxRemovedPaths {
		clear(next)
	}
	for _, name := range allPaths(synced, sourceSums) {
		sum := sourceSums[name]
		replaced := synced[name]
		if replaced == nil && len(synced) > 0 {
			replaced = []string{absent}
		}
		earlier := h.Earlier[name]
		for _, old := range replaced {
			if old != sum && !slices.Contains(earlier, old) {
				earlier = append(earlier, old)
			}
		}
		if len(earlier) > 0 {
			next[name] = earlier[max(0, len(earlier)-maxEarlierVersions):]
		}
	}
	h.Earlier = next
}
