package logarchive

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

const (
	// MaxAge is how long lines are stored.
	MaxAge       = 30 * 24 * time.Hour
	segmentBytes = 1 << 20
	segmentSpan  = 24 * time.Hour
	// minSegmentCost is the least that a segment counts towards its module's limit, which bounds the number of files.
	minSegmentCost = 64 << 10
	droppedFile    = "dropped"
)

// Config configures an [Archive].
type Config struct {
	Dir         string
	ModuleBytes int64 // the limit for each module
	Engine      Engine
	Redact      func(resource, line string) string
	HasRoom     func() bool // reports whether the disk has room for more lines
}

// Container identifies the origin of a log.
type Container struct {
	ID       string `json:"id"`
	Resource string `json:"resource"`
	// Epoch and Generation identify the declaration for which the container was created.
	Epoch      int64 `json:"epoch"`
	Generation int64 `json:"generation"`
}

// Period is a span of time. A zero bound is open.
type Period struct {
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
}

func (p Period) overlaps(other Period) bool {
	return (p.To.IsZero() || !p.To.Before(other.From)) && (other.To.IsZero() || !other.To.Before(p.From))
}

// Contains reports whether at is in the period, which includes its bounds.
func (p Period) Contains(at time.Time) bool { return p.overlaps(Period{at, at}) }

// include extends p to cover other. Here, the zero period is empty.
func (p *Period) include(other Period) {
	if p.To.IsZero() || other.From.Before(p.From) {
		p.From = other.From
	}
	if other.To.After(p.To) {
		p.To = other.To
	}
}

type segment struct {
	Period
	Number int   `json:"number"`
	Size   int64 `json:"size"`
}

// index describes the stored part of one container's log.
type index struct {
	Container
	Position Position  `json:"position"`
	Segments []segment `json:"segments"`
	Created  int       `json:"created"`            // the number of the last segment
	Lost     Period    `json:"lost,omitzero"`      // covers the lines that could not be copied
	Finished bool      `json:"finished,omitempty"` // the host was about to remove the container
	Vanished bool      `json:"vanished,omitempty"` // another program has removed it
}

type containerLog struct {
	index
	cancelCopy context.CancelFunc // of the newest copy, which is the only one that may write
	finishing  bool
	unsaved    bool
}

type moduleLogs struct {
	dir string

	mu      sync.Mutex
	logs    map[string]*containerLog // by container ID
	dropped map[string]time.Time     // by resource
}

// Archive holds the logs of one node. It is safe for concurrent use.
type Archive struct {
	config Config

	mu      sync.Mutex
	modules map[string]*moduleLogs
}

// Open loads the indexes. It deletes the segments that no readable index lists.
func Open(config Config) *Archive {
	a := &Archive{config: config, modules: map[string]*moduleLogs{}}
	entries, _ := os.ReadDir(config.Dir) // it is created with the first line
	for _, entry := range entries {
		a.module(entry.Name()).load()
	}
	return a
}

func (a *Archive) module(name string) *moduleLogs {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.modules[name] == nil {
		a.modules[name] = &moduleLogs{dir: filepath.Join(a.config.Dir, name), logs: map[string]*containerLog{}, dropped: map[string]time.Time{}}
	}
	return a.modules[name]
}

func (a *Archive) moduleOf(resource string) *moduleLogs { return a.module(schema.ModuleOf(resource)) }

func (a *Archive) allModules() map[string]*moduleLogs {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.modules)
}

func (m *moduleLogs) indexFile(id string) string { return filepath.Join(m.dir, id+".json") }

func (m *moduleLogs) segmentFile(id string, s segment) string {
	return filepath.Join(m.dir, id+"."+strconv.Itoa(s.Number))
}

func (m *moduleLogs) load() {
	_ = files.ReadJSON(filepath.Join(m.dir, droppedFile), &m.dropped) // absent until a limit is reached
	listed := map[string]bool{filepath.Join(m.dir, droppedFile): true}
	entries, _ := os.ReadDir(m.dir)
	for _, entry := range entries {
		log := &containerLog{}
		if id, isIndex := strings.CutSuffix(entry.Name(), ".json"); isIndex && files.ReadJSON(m.indexFile(id), &log.index) == nil {
			m.logs[id], listed[m.indexFile(id)] = log, true
			for _, s := range log.Segments {
				listed[m.segmentFile(id, s)] = true
			}
		}
	}
	for _, entry := range entries {
		if name := filepath.Join(m.dir, entry.Name()); !listed[name] {
			_ = os.Remove(name)
		}
	}
}

// save writes the indexes that have changed. The caller holds m.mu.
func (m *moduleLogs) save() error {
	for id, log := range m.logs {
		if !log.unsaved {
			continue
		}
		if err := errors.Join(os.MkdirAll(m.dir, 0o700), files.WriteJSON(m.indexFile(id), log.index)); err != nil {
			return err
		}
		log.unsaved = false
	}
	return nil
}

// evict deletes the oldest segments until the rest fit limit, and none ends before expiry. The caller holds m.mu.
func (m *moduleLogs) evict(limit int64, expiry time.Time) error {
	for evicted := false; ; evicted = true {
		oldest, size := m.oldestAndSize()
		if oldest == nil || (size <= limit && !oldest.Segments[0].To.Before(expiry)) {
			if !evicted {
				return nil
			}
			return files.WriteJSON(filepath.Join(m.dir, droppedFile), m.dropped)
		}
		first := oldest.Segments[0]
		if err := removeIfExists(m.segmentFile(oldest.ID, first)); err != nil {
			return err
		}
		oldest.Segments, oldest.unsaved = oldest.Segments[1:], true
		if first.To.After(m.dropped[oldest.Resource]) {
			m.dropped[oldest.Resource] = first.To
		}
	}
}

func (m *moduleLogs) oldestAndSize() (oldest *containerLog, size int64) {
	for _, log := range m.logs {
		for _, s := range log.Segments {
			size += max(s.Size, minSegmentCost)
		}
		if len(log.Segments) > 0 && (oldest == nil || log.Segments[0].To.Before(oldest.Segments[0].To)) {
			oldest = log
		}
	}
	return oldest, size
}

func removeIfExists(name string) error {
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Trim deletes each module's expired lines, and its oldest ones beyond limit. existing lists the engine's containers, whose
// indexes are needed even without lines.
func (a *Archive) Trim(limit int64, now time.Time, existing []Container) (err error) {
	expiry := now.Add(-MaxAge)
	for _, m := range a.allModules() {
		m.mu.Lock()
		err = errors.Join(err, m.evict(min(limit, a.config.ModuleBytes), expiry))
		for id, log := range m.logs {
			if log.finishing || slices.Contains(existing, log.Container) {
				continue
			}
			if !log.Finished && !log.Vanished && log.Position.Count > 0 {
				log.Vanished = true
				log.recordLoss(Period{log.Position.Time, now})
			}
			if len(log.Segments) == 0 && log.Lost.To.Before(expiry) {
				delete(m.logs, id)
				err = errors.Join(err, removeIfExists(m.indexFile(id)))
			}
		}
		m.expireDropped(expiry)
		err = errors.Join(err, m.save())
		m.mu.Unlock()
	}
	return err
}

// expireDropped forgets the resources that have had no container or line since expiry.
func (m *moduleLogs) expireDropped(expiry time.Time) {
	hasLog := map[string]bool{}
	for _, log := range m.logs {
		hasLog[log.Resource] = true
	}
	maps.DeleteFunc(m.dropped, func(resource string, at time.Time) bool { return !hasLog[resource] && at.Before(expiry) })
}

// DeleteModules deletes the logs of the modules for which unwanted returns true.
func (a *Archive) DeleteModules(unwanted func(module string) bool) (err error) {
	for name, m := range a.allModules() {
		if !unwanted(name) {
			continue
		}
		m.mu.Lock()
		for _, log := range m.logs {
			log.stopCopy()
		}
		clear(m.logs)
		clear(m.dropped)
		err = errors.Join(err, os.RemoveAll(m.dir))
		m.mu.Unlock()
	}
	return err
}

// DeleteFinished deletes the logs of a module's removed containers whose last line is older than before.
func (a *Archive) DeleteFinished(module string, before time.Time) (err error) {
	m := a.module(module)
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, log := range m.logs {
		if removed := log.Finished || log.Vanished; !removed || !log.Position.Time.Before(before) {
			continue
		}
		log.stopCopy()
		delete(m.logs, id)
		for _, s := range log.Segments {
			err = errors.Join(err, removeIfExists(m.segmentFile(id, s)))
		}
		err = errors.Join(err, removeIfExists(m.indexFile(id)))
	}
	return err
}

// Resources returns the sorted IDs of a module's resources that have, or had, stored lines.
func (a *Archive) Resources(module string) []string {
	m := a.module(module)
	m.mu.Lock()
	defer m.mu.Unlock()
	ids := slices.Collect(maps.Keys(m.dropped))
	for _, log := range m.logs {
		ids = append(ids, log.Resource)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
