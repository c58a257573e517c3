package catalogue

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/fsnotify/fsnotify"

	"github.com/mesh-control/mesh/internal/git"
)

// watcher uses file system notifications to detect new commits in local repositories. It calls onChange when
// a ref may have moved. If notifications overflow, it calls onChange for every repository.
//
// It watches directories, because git replaces ref files by renaming, which would end a watch on the file. A
// watch also ends silently if its directory is replaced. [watcher.syncWatches] restores such watches and
// retries failed ones.
//
// If watches are exhausted or unsupported, polling still finds changes.
type watcher struct {
	log      *slog.Logger
	onChange func(id int64)
	events   *fsnotify.Watcher // nil if fsnotify is unavailable
	mu       sync.Mutex
	repos    map[int64]*watchedRepo
}

// watchedRepo holds the file system watches of one repository.
type watchedRepo struct {
	root string // the repository directory passed to setDirectory
	// target is the git directory, which may not exist yet. The parent directory is watched too, but only to
	// detect when target is created or removed.
	target string
	// directories maps each watched directory to its file info at the time the watch was added. syncWatches
	// uses the info to detect a replaced directory.
	directories map[string]fs.FileInfo
}

// isAffectedBy reports whether a file system event at eventPath may mean that a git ref has moved.
func (v *watchedRepo) isAffectedBy(eventPath string) bool {
	if eventPath == v.target || eventPath == v.root {
		return true
	}
	directory := filepath.Dir(eventPath)
	_, watched := v.directories[directory]
	return watched && directory != filepath.Dir(v.target)
}

func newWatcher(log *slog.Logger, onChange func(int64)) *watcher {
	events, err := fsnotify.NewWatcher()
	if err != nil {
		log.Warn("cannot watch directories; falling back to polling", "error", err)
		events = nil
	}
	return &watcher{log: log, onChange: onChange, events: events, repos: map[int64]*watchedRepo{}}
}

// run dispatches file system events until ctx is cancelled.
func (w *watcher) run(ctx context.Context) {
	if w.events == nil {
		return
	}
	defer w.events.Close()
	for {
		select {
		case <-ctx.Done():
			return
		case event, ok := <-w.events.Events:
			if !ok {
				return
			}
			w.handleFileSystemEvent(event)
		case err, ok := <-w.events.Errors:
			if !ok {
				return
			}
			w.log.Warn("directory watch failed", "error", err)
			if errors.Is(err, fsnotify.ErrEventOverflow) {
				w.rescanAllRepositories()
			}
		}
	}
}

func (w *watcher) handleFileSystemEvent(event fsnotify.Event) {
	if strings.HasSuffix(event.Name, ".lock") || (event.Has(fsnotify.Chmod) && event.Op == fsnotify.Chmod) {
		return
	}
	layoutChanged := event.Has(fsnotify.Create) || event.Has(fsnotify.Remove) || event.Has(fsnotify.Rename)
	for _, id := range w.affectedRepositories(event.Name) {
		if layoutChanged {
			w.syncWatches(id)
		}
		w.onChange(id)
	}
}

// affectedRepositories returns the IDs of the repositories affected by a file system event at eventPath.
func (w *watcher) affectedRepositories(eventPath string) []int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	var ids []int64
	for id, v := range w.repos {
		if v.isAffectedBy(eventPath) {
			ids = append(ids, id)
		}
	}
	return ids
}

// rescanAllRepositories updates the watches of every repository and reports each as changed.
func (w *watcher) rescanAllRepositories() {
	w.mu.Lock()
	ids := slices.Collect(maps.Keys(w.repos))
	w.mu.Unlock()
	for _, id := range ids {
		w.syncWatches(id)
		w.onChange(id)
	}
}

// setDirectory sets the directory to watch for a repository. An empty root stops watching.
func (w *watcher) setDirectory(repositoryID int64, root string) {
	w.mu.Lock()
	v := w.repos[repositoryID]
	switch {
	case root == "" && v != nil:
		delete(w.repos, repositoryID)
		for name := range v.directories {
			w.unwatchDirIfUnused(name)
		}
	case root == "":
	case v == nil:
		w.repos[repositoryID] = &watchedRepo{root: filepath.Clean(root), directories: map[string]fs.FileInfo{}}
	default:
		v.root = filepath.Clean(root)
	}
	w.mu.Unlock()
	w.syncWatches(repositoryID)
}

// syncWatches updates a repository's watches to match the directories that currently exist.
func (w *watcher) syncWatches(repositoryID int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	v := w.repos[repositoryID]
	if v == nil || w.events == nil {
		return
	}
	var wanted map[string]fs.FileInfo
	v.target, wanted = refDirectories(v.root)
	for name, before := range v.directories {
		if now, ok := wanted[name]; ok && os.SameFile(now, before) {
			delete(wanted, name)
			continue
		}
		delete(v.directories, name)
		w.unwatchDirIfUnused(name)
	}
	for name, info := range wanted {
		if err := w.events.Add(name); err != nil {
			w.log.Warn("cannot watch directory; falling back to polling", "directory", name, "error", err)
			return
		}
		v.directories[name] = info
	}
}

// unwatchDirIfUnused stops watching dir unless a repository still uses it. The caller must hold mu.
func (w *watcher) unwatchDirIfUnused(dir string) {
	for _, v := range w.repos {
		if _, ok := v.directories[dir]; ok {
			return
		}
	}
	if w.events != nil {
		_ = w.events.Remove(dir) // fails if the directory was deleted, which also removes its watch
	}
}

// refDirectories returns the directories to watch for ref changes. These are the git directory (for HEAD and
// packed-refs) and every directory below refs. The repository's parent directory is included too, to detect
// when the whole repository is replaced.
func refDirectories(root string) (gitDir string, watchDirs map[string]fs.FileInfo) {
	watchDirs = map[string]fs.FileInfo{}
	add := func(name string) {
		if info, err := os.Stat(name); err == nil && info.IsDir() {
			watchDirs[name] = info
		}
	}
	gitDir, err := git.Directory(root)
	if err != nil {
		add(root)
		add(filepath.Dir(root))
		return root, watchDirs
	}
	add(gitDir)
	add(filepath.Dir(gitDir))
	common := git.CommonDirectory(gitDir)
	add(common)
	_ = filepath.WalkDir(filepath.Join(common, "refs"), func(name string, entry fs.DirEntry, err error) error {
		// Ignore errors: a directory removed during the walk triggers its own event.
		if err == nil && entry.IsDir() {
			add(name)
		}
		return nil
	})
	return gitDir, watchDirs
}
