package git

import "io"

// Size and number of read-ahead buffers.
const (
	prefetchBufferSize = 64 << 10
	prefetchBuffers    = 16
)

// prefetchReader reads from a source in the background while the caller processes earlier data.
type prefetchReader struct {
	full  chan []byte
	empty chan []byte // free buffers; closed by Close
	err   error       // the source's read error; valid once the channel of filled buffers is closed
	chunk []byte
	rest  []byte // unread part of chunk
}

func newPrefetchReader(source io.Reader) *prefetchReader {
	a := &prefetchReader{full: make(chan []byte, prefetchBuffers), empty: make(chan []byte, prefetchBuffers)}
	for range prefetchBuffers {
		a.empty <- make([]byte, prefetchBufferSize)
	}
	go func() {
		defer close(a.full)
		for chunk := range a.empty {
			n, err := source.Read(chunk[:prefetchBufferSize])
			a.full <- chunk[:n]
			if err != nil {
				a.err = err
				return
			}
		}
	}()
	return a
}

func (a *prefetchReader) Read(b []byte) (int, error) {
	for len(a.rest) == 0 {
		if a.chunk != nil {
			a.empty <- a.chunk
			a.chunk = nil
		}
		next, more := <-a.full
		if !more {
			return 0, a.err
		}
		a.chunk, a.rest = next, next
	}
	n := copy(b, a.rest)
	a.rest = a.rest[n:]
	return n, nil
}

// Close waits for the read-ahead goroutine to exit. The caller must close the underlying reader first, to
// unblock that goroutine.
func (a *prefetchReader) Close() error {
	close(a.empty)
	for range a.full { //nolint:revive // drain the channel
	}
	return nil
}
