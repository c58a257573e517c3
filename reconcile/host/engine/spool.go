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

const (
	spoolLimit    = 64 << 10 // while the command is known to be running
	spoolHeadroom = 4 << 20  // added when it may have exited; exceeds what an engine can hold for one command
	spoolMaximum  = 16 << 20 // bounds the memory if the engine keeps failing to report the command's state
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

func (s *spool) buffered() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data.Len()
}

func (s *spool) setLimit(limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = limit
	s.changed.Broadcast()
}

// expandOnExit makes room for the command's remaining output once it has exited. A failed check may mean an exit,
// because Docker blocks the check during the two seconds, so it also makes room until a later check succeeds.
func (s *spool) expandOnExit(ctx context.Context, inspect func(context.Context) (execState, error)) {
	ticker := time.NewTicker(exitCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if s.buffered() < spoolLimit {
			continue
		}
		checkCtx, cancel := context.WithTimeout(ctx, exitCheckInterval)
		found, err := inspect(checkCtx)
		cancel()
		if err == nil && found.Running {
			s.setLimit(spoolLimit)
			continue
		}
		s.setLimit(min(s.buffered()+spoolHeadroom, spoolMaximum))
		if err == nil {
			return
		}
	}
}
