//go:build packages

package release

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// steadyWriter adds numbered records to an application until its machine is lost.
type steadyWriter struct {
	app          recordsApp
	acknowledged atomic.Int64
	beforeBackup int64
	stop         func()
}

func numberedRecord(n int64) string { return fmt.Sprintf("write-%06d", n) }

func (m machine) writeSteadily(app recordsApp) *steadyWriter {
	ctx, cancel := context.WithCancel(m.t.Context())
	var running sync.WaitGroup
	w := &steadyWriter{app: app, stop: func() { cancel(); running.Wait() }}
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) { // the rate of writes
			record := numberedRecord(w.acknowledged.Load() + 1)
			url := fmt.Sprintf("http://%s:%d/cgi-bin/records?%s", m.Address, app.port, record)
			page, _ := m.Command(ctx, "curl", "-fsS", "--max-time", "30", url).Output() // the next attempt repeats the record
			if strings.Contains(string(page), record) {
				w.acknowledged.Add(1)
			}
		}
	})
	m.t.Cleanup(w.stop)
	return w
}

// backUp backs the application up, once it has acknowledged some writes.
func (w *steadyWriter) backUp(m machine) {
	m.t.Helper()
	testenv.Eventually(m.t, time.Minute, "writes to "+w.app.name, func() bool { return w.acknowledged.Load() >= 5 })
	w.beforeBackup = w.acknowledged.Load()
	m.shell(`mesh backup run "$1"`, w.app.name)
}

// checkRecovered requires each write from before the backup, and no gap in the later ones.
func (w *steadyWriter) checkRecovered(m machine) {
	m.t.Helper()
	page := w.app.request(m, "")
	var kept int64
	for strings.Contains(page, numberedRecord(kept+1)) {
		kept++
	}
	m.t.Logf("%s has %d of %d writes, of which %d preceded its backup", w.app.name, kept, w.acknowledged.Load(), w.beforeBackup)
	if kept < w.beforeBackup || strings.Contains(page, numberedRecord(kept+2)) {
		m.t.Errorf("the page of %s:\n%s\nwant at least %d writes, without a gap", w.app.name, page, w.beforeBackup)
	}
	w.app.request(m, "recovered")
}
