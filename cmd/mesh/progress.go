package main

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

// progressLine collects steps that follow each other quickly, and prints them as one line. The caller must flush it before
// printing anything else.
type progressLine struct {
	out io.Writer

	mu          sync.Mutex
	keys, texts []string
	started     time.Time
	timer       *time.Timer
}

// add adds a step. It replaces the text of the same key, if that has not been printed.
func (p *progressLine) add(key, text string) {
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
		p.started, p.timer = time.Now(), time.AfterFunc(progressDelay, p.flush)
	}
	p.keys, p.texts = append(p.keys, key), append(p.texts, text)
}

func (p *progressLine) flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.print()
}

func (p *progressLine) print() {
	if len(p.keys) > 0 {
		p.timer.Stop()
		fmt.Fprintf(p.out, "  %s  %s\n", p.started.Format(time.TimeOnly), strings.Join(p.texts, "; "))
		p.keys, p.texts = nil, nil
	}
}

// drop removes a step that has become irrelevant, if it has not been printed.
func (p *progressLine) drop(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.keys, key); i >= 0 {
		p.keys, p.texts = slices.Delete(p.keys, i, i+1), slices.Delete(p.texts, i, i+1)
	}
}
