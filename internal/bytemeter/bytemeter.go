// Package bytemeter counts the bytes of a transfer, to show its progress.
package bytemeter

import (
	"sync/atomic"
	"time"
)

// Meter counts the bytes that are written to it. The zero value reports nothing.
type Meter struct {
	done     atomic.Int64
	report   func(done int64)
	interval time.Duration
	reported time.Time
}

// New returns a meter whose Write calls report, at most once in each interval.
func New(interval time.Duration, report func(done int64)) *Meter {
	return &Meter{report: report, interval: interval, reported: time.Now()}
}

func (m *Meter) Write(p []byte) (int, error) {
	done := m.done.Add(int64(len(p)))
	if m.report != nil && time.Since(m.reported) >= m.interval {
		m.reported = time.Now()
		m.report(done)
	}
	return len(p), nil
}

// Bytes returns the count. It is safe to call during a Write.
func (m *Meter) Bytes() int64 { return m.done.Load() }
