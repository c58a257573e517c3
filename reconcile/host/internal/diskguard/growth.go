package diskguard

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
)

const (
	// growthWindow is how long growth counts against a module.
	growthWindow = 10 * time.Minute
	// maxMeasurements bounds the history of a disk that stays full.
	maxMeasurements = 200
	// maxConsumers is the number of modules in a report.
	maxConsumers = 3
)

// measurement is the size of each module at one time.
type measurement struct {
	at      time.Time
	used    int64 // of the whole disk, without the reserve
	evicted int64 // the bytes of restore points that the guard has deleted so far
	modules map[string]int64
}

func (g *Guard) measure(ctx context.Context) (measurement, error) {
	paths, err := g.Machine.ModulePaths(ctx)
	space := ReadSpace(g.Dir)
	m := measurement{at: time.Now(), used: space.Used - g.reserve().size(), evicted: g.cleaner.freed.Load(), modules: map[string]int64{}}
	var walking sync.WaitGroup // so that a module with many files does not hide the others
	var mu sync.Mutex
	for module, paths := range paths {
		walking.Go(func() {
			size := allocatedBytes(ctx, paths, space)
			mu.Lock()
			defer mu.Unlock()
			m.modules[module] = size
		})
	}
	walking.Wait()
	return m, cmp.Or(err, ctx.Err())
}

func (m measurement) largest() (consumers []pressure.Consumer) {
	for module, size := range m.modules {
		if size > 0 {
			consumers = append(consumers, pressure.Consumer{Module: module, Bytes: size})
		}
	}
	slices.SortFunc(consumers, func(a, b pressure.Consumer) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Module, b.Module))
	})
	return consumers[:min(len(consumers), maxConsumers)]
}

// history holds complete measurements, oldest first. Between two of them, the disk's use has changed little.
type history []measurement

func (h history) last() measurement {
	if len(h) == 0 {
		return measurement{}
	}
	return h[len(h)-1]
}

func (h history) since(start time.Time) history {
	for len(h) > 1 && h[1].at.Before(start) {
		h = h[1:]
	}
	return h
}

func (h history) with(m measurement) history { return append(h[max(0, len(h)+1-maxMeasurements):], m) }

// culprits returns the modules that have grown by at least minimum, and caused at least a third of the disk's growth in that time.
func (h history) culprits(now measurement, minimum int64) (modules []string) {
	for module, size := range now.modules {
		if slices.ContainsFunc(h, func(before measurement) bool {
			earlier, known := before.modules[module] // a new module may have brought its data
			growth := now.used - before.used + now.evicted - before.evicted
			return known && size-earlier >= max(minimum, growth/3)
		}) {
			modules = append(modules, module)
		}
	}
	slices.Sort(modules)
	return modules
}
