package builder

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/schema"
)

// Size limits in bytes: maxLog for the log in a build result, and maxLine for one line.
const (
	maxLog  = 64 << 10
	maxLine = 4 << 10
)

// buildLog streams log lines to a listener and retains the tail for the build result. It redacts secrets from
// both.
type buildLog struct {
	mu        sync.Mutex
	builder   string
	id        string
	secrets   []string
	listener  func(schema.Progress)
	tail      []byte
	truncated bool
}

// addSecretToRedact registers a value to redact from all later output.
func (l *buildLog) addSecretToRedact(secret string) {
	if len(secret) < 4 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.secrets = append(l.secrets, secret)
	// Redact longer secrets first. If one secret contains another, redacting the shorter one first would
	// leave the rest of the longer one visible.
	slices.SortStableFunc(l.secrets, func(a, b string) int { return len(b) - len(a) })
}

// Besides whole secrets, the build log redacts each word of a secret that is at least minToken long.
const minToken = 8

// addSecretPartsToRedact registers each line and each long word of a secret for redaction. A secret can be a
// whole file, such as .npmrc. Tools usually print only one line or value from it, which a search for the
// whole secret would miss.
func (l *buildLog) addSecretPartsToRedact(secret string) {
	for line := range strings.FieldsFuncSeq(secret, func(r rune) bool { return r == '\n' || r == '\r' }) {
		l.addSecretToRedact(strings.TrimSpace(line))
		for word := range strings.FieldsFuncSeq(line, func(r rune) bool { return strings.ContainsRune(" \t=:@,\"'", r) }) {
			if len(word) >= minToken {
				l.addSecretToRedact(word)
			}
		}
	}
}

func (l *buildLog) redact(text string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.secrets {
		text = strings.ReplaceAll(text, s, "[redacted]")
	}
	return giturl.Redact(text)
}

func (l *buildLog) writeLine(phase schema.Phase, artifact, line string) {
	// Redact before truncating, because a truncated secret would no longer match.
	if line = l.redact(line); len(line) > maxLine {
		line = line[:maxLine] + "…"
	}
	line = strings.ToValidUTF8(line, "\uFFFD")
	l.mu.Lock()
	if line != "" {
		l.tail = append(append(l.tail, line...), '\n')
		if over := len(l.tail) - maxLog; over > 0 {
			l.tail, l.truncated = append(l.tail[:0], l.tail[over:]...), true
		}
	}
	l.mu.Unlock()
	if l.listener != nil {
		l.listener(schema.Progress{ID: l.id, Phase: phase, Artifact: artifact, Line: line, Builder: l.builder, At: time.Now().UTC()})
	}
}

// tailText returns the retained log, starting at its first complete line.
func (l *buildLog) tailText() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := string(l.tail)
	if _, rest, ok := strings.Cut(text, "\n"); l.truncated && ok {
		return rest
	}
	return text
}
