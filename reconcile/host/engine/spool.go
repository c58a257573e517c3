package engine

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"syscall"
	"time"
)

// A spool buffers spoolLimit bytes while its command runs, and up to spoolLimitAfterExit afterwards. The latter exceeds
// what an engine can hold for one command.
const (
	spoolLimit          = 64 << 10
	spoolLimitAfterExit = 4 << 20
)

// exitCheckInterval is how often a full spool's command is checked, and how long each check may take.
const exitCheckInterval = 250 * time.Millisecond

// spool buffers a command's output between the engine and a reader that may be slow.
//
// Docker discards output that is still unread two seconds after the command exits, and reports no error. A slow reader
// must therefore block a running command, but not one that has exited.
type spool struct {
	mu      sync.Mutex
	changed sync.Cond
	data    bytes.Buffer
	limit   int
	err     error
}

func newSpool() *spool {
	s := &spool{limit: spoolLimit}
	s.changed.L = &s.mu
	return s
}

// fill copies from the engine until the output ends or the spool is closed.
func (s *spool) fill(engine io.Reader) {
	_, err := io.Copy(s, engine)
	if err == nil || errors.Is(err, syscall.ECONNRESET) { // the engine resets the connection if the command left input unread
		err = io.EOF
	}
	s.close(err)
}

func (s *spool) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.err == nil && s.data.Len() >= s.limit {
		s.changed.Wait()
	}
	if s.err != nil {
		return 0, s.err
	}
	s.changed.Broadcast()
	return s.data.Write(p)
}

func (s *spool) Read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.err == nil && s.data.Len() == 0 {
		s.changed.Wait()
	}
	if s.data.Len() == 0 {
		return 0, s.err
	}
	s.changed.Broadcast()
	return s.data.Read(p)
}

// close makes writes fail at once, and reads once the spool is empty.
func (s *spool) close(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
	s.changed.Broadcast()
}

func (s *spool) isFull() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data.Len() >= s.limit
}

func (s *spool) expand() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = spoolLimitAfterExit
	s.changed.Broadcast()
}

// expandSpoolOnExit raises the spool's limit if it is full and the exec has exited. A check that times out counts as an
// exit, because Docker blocks it during the two seconds.
func (e *Engine) expandSpoolOnExit(ctx context.Context, exec string, s *spool) {
	ticker := time.NewTicker(exitCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if !s.isFull() {
			continue
		}
		checkCtx, cancel := context.WithTimeout(ctx, exitCheckInterval)
		found, err := e.inspectExec(checkCtx, exec)
		cancel()
		if err != nil || !found.Running {
			s.expand()
			return
		}
	}
}
