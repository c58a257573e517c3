package ingress

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	logFlushInterval = 100 * time.Millisecond
	maxLogField      = 1024
	maxLogBuffer     = 2 << 20
	// The host rotates the log long before it reaches this size, but the ingress also runs while the host is down.
	maxLogFile = 256 << 20
)

// accessLog writes lines in batches. It drops lines rather than delay requests or fill the disk.
type accessLog struct {
	out     io.Writer
	dropped prometheus.Counter

	mu      sync.Mutex
	pending bytes.Buffer
}

// accessEntry omits the query, which often contains tokens.
type accessEntry struct {
	Time      time.Time `json:"time"`
	Client    string    `json:"client"`
	Method    string    `json:"method"`
	Host      string    `json:"host"`
	Path      string    `json:"path"`
	Protocol  string    `json:"protocol"`
	Status    int       `json:"status"`
	Bytes     int64     `json:"bytes"`
	Millis    float64   `json:"ms"`
	Module    string    `json:"module,omitempty"`
	Upstream  string    `json:"upstream,omitempty"`
	UserAgent string    `json:"user-agent,omitempty"`
	Error     string    `json:"error,omitempty"`
}

func (l *accessLog) record(x *exchange, elapsed time.Duration) {
	r := x.request
	entry := accessEntry{
		Time: x.start.UTC().Truncate(time.Millisecond), Client: clip(x.origin.client), UserAgent: clip(r.UserAgent()),
		Method: clip(r.Method), Host: clip(r.Host), Path: clip(r.URL.EscapedPath()), Protocol: r.Proto,
		Status: x.status, Bytes: x.bytes, Millis: float64(elapsed.Microseconds()) / 1000, Module: x.module(), Upstream: x.upstream,
	}
	if x.err != nil {
		entry.Error = clip(x.err.Error())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending.Len() >= maxLogBuffer || json.NewEncoder(&l.pending).Encode(&entry) != nil {
		l.dropped.Inc()
	}
}

func clip(field string) string { return field[:min(len(field), maxLogField)] }

// run writes the pending lines periodically, and once more when ctx is done.
func (l *accessLog) run(ctx context.Context) {
	var batch bytes.Buffer
	for ticks, last := time.Tick(logFlushInterval), false; !last; batch.Reset() {
		select {
		case <-ticks:
		case <-ctx.Done():
			last = true
		}
		l.mu.Lock()
		batch, l.pending = l.pending, batch
		l.mu.Unlock()
		l.write(batch.Bytes())
	}
}

func (l *accessLog) write(lines []byte) {
	written := 0
	if len(lines) > 0 && !l.full() {
		written, _ = l.out.Write(lines)
	}
	l.dropped.Add(float64(bytes.Count(lines[written:], []byte("\n"))))
}

func (l *accessLog) full() bool {
	file, ok := l.out.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Size() >= maxLogFile
}
