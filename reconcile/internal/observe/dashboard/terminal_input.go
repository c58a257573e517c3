package dashboard

import (
	"bytes"
	"io"
	"sync"

	"github.com/mesh-control/mesh/reconcile/api"
)

const maxUnreadInput = 2 * maxTerminalMessage

var errUnreadInput = &api.Error{Code: api.CodeBlocked, Message: "the program is not reading its input", Remedy: "paste less at a time"}

// inputQueue holds a terminal's input until its program reads it. Writes never block, because a program may query its
// terminal without ever reading the responses.
type inputQueue struct {
	mu      sync.Mutex
	unread  bytes.Buffer
	written chan struct{}
	closed  chan struct{}
}

func newInputQueue() *inputQueue {
	return &inputQueue{written: make(chan struct{}, 1), closed: make(chan struct{})}
}

func (q *inputQueue) Write(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unread.Len()+len(p) > maxUnreadInput {
		return 0, errUnreadInput
	}
	wake(q.written)
	return q.unread.Write(p)
}

func (q *inputQueue) Read(p []byte) (int, error) {
	for {
		q.mu.Lock()
		n, _ := q.unread.Read(p) // fails only if the buffer is empty
		q.mu.Unlock()
		if n > 0 {
			return n, nil
		}
		select {
		case <-q.written:
		case <-q.closed:
			return 0, io.ErrClosedPipe
		}
	}
}

func (q *inputQueue) close() { close(q.closed) }

// wake signals a channel with a capacity of one, unless a signal is already pending.
func wake(pending chan<- struct{}) {
	select {
	case pending <- struct{}{}:
	default:
	}
}
