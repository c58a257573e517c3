package diskguard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
)

const (
	// A disk becomes low at lowPercent, and stays so down to recoveredPercent.
	lowPercent, recoveredPercent = 80, 75
	// ampleSpace is the free space above which a disk needs no reserve.
	ampleSpace = 16 * units.GiB
	// ampleInodes is the number of free inodes above which nothing is deleted to free more.
	ampleInodes = 200_000
	// cacheSpace is the free space below which the build cache of a low disk is deleted.
	cacheSpace = 2 * units.GiB
	// maxRootReserve limits the part of the reserve that covers root's blocks.
	maxRootReserve = 2 * units.GiB
	// hostReserve is enough for a node without servers, where only the host and the engine must be able to write.
	hostReserve = 32 * units.MiB

	pollInterval = 500 * time.Millisecond
	// urgentTimeout bounds each step that delays the release of the reserve.
	urgentTimeout = 5 * time.Second
	// cleanUpInterval is the time between clean-ups of a low disk whose use does not grow.
	cleanUpInterval = 10 * time.Minute
)

// Machine is the node whose disk a [Guard] protects.
type Machine interface {
	// ModulePaths returns the files and directories that each module writes to.
	ModulePaths(ctx context.Context) (map[string][]string, error)
	// RunsServers reports whether the node has a database or a part of the control plane.
	RunsServers() bool
	// ApplicationContainers returns the IDs of a module's containers, or none if it must not be suspended.
	ApplicationContainers(ctx context.Context, module string) []string
	// Suspend stops the processes of containers, once per start of each. It reports whether any of the containers still exists.
	Suspend(ctx context.Context, containers []string) (exist bool)
	// Resume continues their processes.
	Resume(containers []string)
	// DeleteImages and DeleteBuildCache delete only what can be recreated.
	DeleteImages(ctx context.Context) error
	DeleteBuildCache(ctx context.Context) error
	// RestartBroker restarts the node's broker, if it has one.
	RestartBroker(ctx context.Context) error
	// StatusChanged is called when the level or the suspended modules have changed.
	StatusChanged()
}

// Config configures a [Guard].
type Config struct {
	Dir         string // a directory on the file system
	ReserveFile string // on the same file system; "" for no reserve
	StateFile   string
	Machine     Machine
	Points      SparePoints // nil if they are on another file system
	Log         *slog.Logger
}

// state outlasts the host, whose successor must resume the suspended modules.
type state struct {
	Level     pressure.Level        `json:"level"`
	Suspended map[string]suspension `json:"suspended,omitempty"`
	// Exhausted is set from the time that writes may have failed until the broker has been restarted.
	Exhausted bool `json:"exhausted,omitempty"`
}

type suspension struct {
	Containers []string `json:"containers"`
	Bytes      int64    `json:"bytes"` // the module's size
}

// Guard protects one file system. It is safe for concurrent use.
type Guard struct {
	Config
	status  atomic.Pointer[pressure.Disk]
	cleaner pointCleaner

	mu           sync.Mutex
	state        state
	unsaved      bool
	history      history
	lastShortage time.Time
	growFailed   bool
}

// New returns a guard with its stored state.
func New(config Config) *Guard {
	g := &Guard{Config: config, state: state{Suspended: map[string]suspension{}}}
	g.cleaner = pointCleaner{dir: config.Dir, points: config.Points}
	g.unsaved = files.ReadJSON(config.StateFile, &g.state) != nil // saveInPlace needs the file to exist before the disk fills
	g.status.Store(new(g.describe()))
	return g
}

// MakeRoom releases just enough of a reserve for a host to start. The rest must wait until the cause has been suspended.
func MakeRoom(reserveFile string) error {
	r, space := reserve(reserveFile), ReadSpace(reserveFile)
	if needed := space.floor() / 16; r.size() > 0 && space.Free < needed {
		return r.shrink(max(0, r.size()-needed))
	}
	return nil
}

// IsShort reports whether the file system of dir is full, or has not yet recovered from that.
func IsShort(dir string) bool {
	space := ReadSpace(dir)
	return space.Free < 4*space.floor()
}

func (g *Guard) reserve() reserve { return reserve(g.ReserveFile) }

// Used returns the bytes in use, without the reserve.
func (g *Guard) Used() int64 { return ReadSpace(g.Dir).Used - g.reserve().size() }

// Status returns the result of the last check.
func (g *Guard) Status() pressure.Disk { return *g.status.Load() }

// Run protects the disk until ctx is done. Measuring and cleaning up can take minutes, so they run beside the checks.
func (g *Guard) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { g.cleanUpWhileLow(ctx) })
	background.Go(func() { g.recoverBrokerWhenNeeded(ctx) })
	background.Go(func() {
		for pause := time.Duration(0); backoff.Sleep(ctx, pause); {
			started := time.Now()
			g.measureIfChanged(ctx)
			pause = max(4*pollInterval, 20*time.Since(started))
		}
	})
	for g.check(ctx); backoff.Sleep(ctx, pollInterval); {
		g.check(ctx)
	}
	g.mu.Lock()
	unsaved := g.unsaved
	g.mu.Unlock()
	if unsaved { // the next host would not know of the suspensions
		g.ResumeAll()
	}
}

// ResumeAll ends all suspensions.
func (g *Guard) ResumeAll() {
	for _, module := range g.Status().Suspended {
		g.Resume(module)
	}
}

// Relieve does at once everything that [Guard.Run] would do about a full disk.
func (g *Guard) Relieve(ctx context.Context) error {
	g.check(ctx)
	err := errors.Join(g.Machine.DeleteBuildCache(ctx), g.Machine.DeleteImages(ctx))
	g.measureIfChanged(ctx)
	g.check(ctx)
	return err
}

// Resume ends a module's suspension, if it has one.
func (g *Guard) Resume(module string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.resume(module)
	g.publish()
}

func (g *Guard) resume(module string) {
	if s, ok := g.state.Suspended[module]; ok {
		g.Machine.Resume(s.Containers)
		delete(g.state.Suspended, module)
		g.Log.Info("module is no longer suspended", "module", module)
	}
}

func (g *Guard) check(ctx context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	space := ReadSpace(g.Dir)
	if space.Total == 0 {
		return
	}
	if g.state.Level != pressure.Full { // on a full disk, slow growth counts too
		g.history = g.history.since(time.Now().Add(-growthWindow))
	}
	g.recordExhaustion(space)
	if g.needsRelief(space) {
		g.deleteSparePoints(ctx, space)
		space = ReadSpace(g.Dir)
	}
	g.state.Level = nextLevel(g.state.Level, space)
	complete := g.state.Level != pressure.Full && g.refillReserve(space)
	g.reviewSuspensions(ctx, space, complete)
	if g.needsRelief(space) {
		g.lastShortage = time.Now()
		g.suspendCulprits(ctx, space)
		g.recordExhaustion(ReadSpace(g.Dir))
		if err := g.reserve().release(2 * space.floor()); err != nil {
			g.Log.Error("failed to release the disk reserve", "error", err)
		}
	}
	g.publish()
}

// needsRelief is true only from time to time once the reserve is used up, because relief reads every inode.
func (g *Guard) needsRelief(space Space) bool {
	return space.IsFull() && (g.reserve().size() > 0 || time.Since(g.lastShortage) > 4*urgentTimeout)
}

func (g *Guard) deleteSparePoints(ctx context.Context, space Space) {
	ctx, cancel := context.WithTimeout(ctx, urgentTimeout)
	defer cancel()
	g.cleaner.makeRoom(ctx, 2*space.floor())
}

func nextLevel(before pressure.Level, space Space) pressure.Level {
	switch percent := max(pressure.Disk{Used: space.Used, Free: space.Free}.Percent(), space.inodePercent); {
	case space.IsFull(), before == pressure.Full && space.Free < 4*space.floor():
		return pressure.Full
	case percent >= lowPercent, before != pressure.Normal && percent >= recoveredPercent:
		return pressure.Low
	}
	return pressure.Normal
}

// refillReserve takes at most a quarter of the free space, and reports whether the reserve is as large as it can be.
func (g *Guard) refillReserve(space Space) (complete bool) {
	held, wanted := g.reserve().size(), min(hostReserve, 3*space.floor())
	if g.ReserveFile == "" || space.Free > ampleSpace {
		return held == 0 || g.reserve().shrink(0) == nil
	}
	if g.Machine.RunsServers() {
		wanted = 3*space.floor() + min(maxRootReserve, space.rootOnly())
	}
	size := min(wanted, (space.Free+held)/4)
	if size > held && space.Free >= 4*space.floor() {
		err := g.reserve().grow(size)
		if err != nil && !g.growFailed {
			g.Log.Warn("failed to create the disk reserve", "file", g.ReserveFile, "error", err)
		}
		g.growFailed = err != nil
	}
	return max(size, held) >= wanted
}

func (g *Guard) suspendCulprits(ctx context.Context, space Space) {
	measuring, cancel := context.WithTimeout(ctx, urgentTimeout)
	defer cancel()
	now, err := g.measure(measuring)
	culprits := g.history.culprits(now, space.floor()) // an incomplete measurement only understates growth
	if err == nil {
		g.history = g.history.with(now)
	}
	ctx, cancel = context.WithTimeout(ctx, urgentTimeout)
	defer cancel()
	for _, module := range culprits {
		containers := g.Machine.ApplicationContainers(ctx, module)
		if len(containers) == 0 {
			continue
		}
		g.state.Suspended[module], g.unsaved = suspension{Containers: containers, Bytes: now.modules[module]}, true
		// The record comes first: if the host is killed, its successor must know which containers to resume.
		if err := g.saveInPlace(); err != nil {
			g.Log.Warn("failed to record a suspension in advance", "module", module, "error", err)
		}
		g.Machine.Suspend(ctx, containers)
	}
}

// saveInPlace overwrites the state file with one write. That works on a full disk, because it reuses the file's block.
func (g *Guard) saveInPlace() error {
	text, err := json.Marshal(g.state)
	if err != nil {
		return err
	}
	info, err := os.Stat(g.StateFile)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(g.StateFile, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "%-*s", int(info.Size()), text)
	return errors.Join(err, file.Close())
}

// reviewSuspensions resumes the modules that have room again, and suspends the others' containers if they have restarted. The little
// space that a clean-up frees does not count: the module would fill it again, with less reserve left.
func (g *Guard) reviewSuspensions(ctx context.Context, space Space, reserveComplete bool) {
	ctx, cancel := context.WithTimeout(ctx, urgentTimeout)
	defer cancel()
	for module, s := range g.state.Suspended {
		last := g.history.last()
		shrunk := g.state.Level != pressure.Full && last.at.After(g.lastShortage) && last.modules[module] <= s.Bytes-space.floor()
		hasRoom := reserveComplete && space.Free >= 12*space.floor()
		if shrunk || hasRoom || !g.Machine.Suspend(ctx, s.Containers) {
			g.resume(module)
		}
	}
}

func (g *Guard) describe() pressure.Disk {
	space := ReadSpace(g.Dir)
	disk := pressure.Disk{
		Path: g.Dir, Level: g.state.Level, Used: space.Used, Free: space.Free,
		Largest: g.history.last().largest(), Suspended: slices.Sorted(maps.Keys(g.state.Suspended)),
	}
	if space.inodePercent >= recoveredPercent {
		disk.InodePercent = space.inodePercent
	}
	return disk
}

func (g *Guard) publish() {
	now := g.describe()
	if before := g.status.Swap(&now); before.Level != now.Level || !slices.Equal(before.Suspended, now.Suspended) {
		g.Log.Warn("disk pressure has changed", "status", now.String())
		g.Machine.StatusChanged()
		g.unsaved = true
	}
	if g.unsaved {
		g.unsaved = files.WriteJSON(g.StateFile, g.state) != nil // the next check tries again
	}
}

func (g *Guard) measureIfChanged(ctx context.Context) {
	g.mu.Lock()
	last, space := g.history.last(), ReadSpace(g.Dir)
	change := space.Used - g.reserve().size() - last.used
	g.mu.Unlock()
	if space.Free > ampleSpace && (g.Status().Percent() < recoveredPercent || time.Since(last.at) < time.Hour) {
		return
	}
	if !last.at.IsZero() && max(change, -change) < space.floor()/2 {
		return
	}
	if now, err := g.measure(ctx); err == nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		if now.at.After(g.history.last().at) {
			g.history = g.history.with(now)
		}
	}
}

func (g *Guard) cleanUpWhileLow(ctx context.Context) {
	var last time.Time
	var leastUsed int64 // since the last clean-up
	for backoff.Sleep(ctx, 2*pollInterval) {
		space := ReadSpace(g.Dir)
		used := space.Used - g.reserve().size()
		leastUsed = min(leastUsed, used)
		due := used-leastUsed >= space.floor() || time.Since(last) > cleanUpInterval
		if !due || g.Status().Level == pressure.Normal || (space.Free > ampleSpace && !space.isShortOfInodes()) {
			continue
		}
		var err error
		if space.Free < cacheSpace || space.isShortOfInodes() { // first, because deleting images needs the engine
			err = g.Machine.DeleteBuildCache(ctx)
		}
		if err = errors.Join(err, g.Machine.DeleteImages(ctx)); err != nil && ctx.Err() == nil {
			g.Log.Warn("failed to free disk space", "error", err)
		}
		g.cleaner.makeRoom(ctx, 4*space.floor()) // last, because they cannot be recreated
		last, leastUsed = time.Now(), used
	}
}
