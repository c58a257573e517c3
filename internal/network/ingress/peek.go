package ingress

import (
	"io"
	"time"
)

// peekedBody is a body whose start has been read ahead. Pages and streams both come without a length, and only their timing
// tells them apart.
type peekedBody struct {
	io.ReadCloser
	buffer  []byte          // from copyBuffers
	head    []byte          // the part of buffer that has been filled but not returned
	err     error           // follows head
	pending chan readResult // of a read into the rest of buffer; nil if there is none
}

type readResult struct {
	n   int
	err error
}

// peek reads until body ends, a buffer is full or the timeout has passed.
func peek(body io.ReadCloser, timeout time.Duration) *peekedBody {
	b := &peekedBody{ReadCloser: body, buffer: copyBuffers.Get()}
	b.head = b.buffer[:0]
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for b.err == nil && len(b.head) < len(b.buffer) {
		free, done := b.buffer[len(b.head):], make(chan readResult, 1)
		go func() {
			n, err := body.Read(free)
			done <- readResult{n, err}
		}()
		select {
		case result := <-done:
			b.extend(result)
		case <-timer.C:
			b.pending = done
			return b
		}
	}
	return b
}

func (b *peekedBody) extend(result readResult) {
	b.head, b.err, b.pending = b.head[:len(b.head)+result.n], result.err, nil
}

// isStream reports whether peek timed out.
func (b *peekedBody) isStream() bool { return b.pending != nil }

func (b *peekedBody) Read(p []byte) (int, error) {
	if len(b.head) == 0 && b.pending != nil {
		b.extend(<-b.pending)
	}
	if len(b.head) == 0 && b.err == nil {
		return b.ReadCloser.Read(p)
	}
	n := copy(p, b.head)
	if b.head = b.head[n:]; len(b.head) > 0 {
		return n, nil
	}
	return n, b.err
}

func (b *peekedBody) Close() error {
	if b.buffer != nil && b.pending == nil { // a pending read may still write to the buffer
		copyBuffers.Put(b.buffer)
	}
	b.buffer, b.head = nil, nil
	return b.ReadCloser.Close()
}
