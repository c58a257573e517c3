package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	progressDelay = time.Second // how long a line waits for further steps
	progressWidth = 100
)

// ProgressLine collects steps that follow each other quickly, and prints them as one line. The caller must flush it before
// printing anything else.
type ProgressLine struct {
	Out io.Writer

	mu          sync.Mutex
	keys, texts []string
	started     time.Time
	timer       *time.Timer
}

// Add adds a step. It replaces the text of the same key, if that has not been printed.
func (p *ProgressLine) Add(key, text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.keys, key); i >= 0 {
		p.texts[i] = text
		return
	}
	if len(strings.Join(p.texts, "; "))+len(text) > progressWidth {
		p.print()
	}
	if len(p.keys) == 0 {
		p.started, p.timer = time.Now(), time.AfterFunc(progressDelay, p.Flush)
	}
	p.keys, p.texts = append(p.keys, key), append(p.texts, text)
}

// Flush prints the pending steps now.
func (p *ProgressLine) Flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.print()
}

func (p *ProgressLine) print() {
	if len(p.keys) > 0 {
		p.timer.Stop()
		fmt.Fprintf(p.Out, "  %s  %s\n", p.started.Format(time.TimeOnly), strings.Join(p.texts, "; "))
		p.keys, p.texts = nil, nil
	}
}

// Drop removes a step that has become irrelevant, if it has not been printed.
func (p *ProgressLine) Drop(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.keys, key); i >= 0 {
		p.keys, p.texts = slices.Delete(p.keys, i, i+1), slices.Delete(p.texts, i, i+1)
	}
}

// StillRunningInterval is how long builds may show no progress before a "still running" line is printed.
const StillRunningInterval = 20 * time.Second

// ProgressInterval is the minimum time between progress messages.
const ProgressInterval = 5 * time.Second
