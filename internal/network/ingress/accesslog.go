package ingress

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"strconv"
	"strings"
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

func (l *accessLog) record(x *exchange, elapsed time.Duration) {
	line := appendLine(make([]byte, 0, 512), x, elapsed)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending.Len() >= maxLogBuffer {
		l.dropped.Inc()
		return
	}
	l.pending.Write(line)
}

// appendLine formats a request as JSON, without the cost of reflection. It omits the query, which often contains tokens.
func appendLine(line []byte, x *exchange, elapsed time.Duration) []byte {
	r := x.request
	line = x.start.UTC().Truncate(time.Millisecond).AppendFormat(append(line, `{"time":"`...), time.RFC3339Nano)
	line = strconv.AppendInt(append(line, `","status":`...), int64(x.status), 10)
	line = appendField(line, "method", r.Method)
	line = appendField(line, "host", r.Host)
	line = appendField(line, "path", r.URL.EscapedPath())
	line = strconv.AppendFloat(append(line, `,"ms":`...), float64(elapsed.Microseconds())/1000, 'f', -1, 64)
	line = strconv.AppendInt(append(line, `,"bytes":`...), x.bytes, 10)
	line = appendField(line, "client", x.origin.client)
	line = appendField(line, "protocol", r.Proto)
	line = appendField(line, "module", x.module())
	line = appendField(line, "upstream", x.upstream)
	line = appendField(line, "user-agent", r.UserAgent())
	if x.err != nil {
		line = appendField(line, "error", x.err.Error())
	}
	return append(line, "}\n"...)
}

// appendField appends a string member to a JSON object, unless it is empty.
func appendField(line []byte, name, value string) []byte {
	if value == "" {
		return line
	}
	value = value[:min(len(value), maxLogField)]
	line = append(append(append(line, `,"`...), name...), `":`...)
	if strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }) {
		quoted, _ := json.Marshal(value)
		return append(line, quoted...)
	}
	return append(append(append(line, '"'), value...), '"')
}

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
