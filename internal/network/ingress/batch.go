package ingress

import (
	"bytes"
	"net"
	"runtime"
	"sync"
	"time"
)

var batchBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// batchingConn joins writes that follow each other closely. The HTTP/2 server flushes after a response's headers and
// again after its body, and each flush would cost a TLS record, a system call and a packet.
//
// A failed write closes the connection. An idle connection has no buffer and no goroutine.
type batchingConn struct {
	net.Conn
	writeMu sync.Mutex // held during a write to Conn, and taken before mu

	mu      sync.Mutex
	pending *bytes.Buffer // if not nil, a flush will follow
	err     error
}

// Write blocks only if the batch is full, so a client that does not read still holds back its responses.
func (c *batchingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.err != nil {
		defer c.mu.Unlock()
		return 0, c.err
	}
	if c.pending == nil {
		c.pending = batchBuffers.Get().(*bytes.Buffer)
		go func() {
			runtime.Gosched() // lets the handlers that are ready add their frames
			_ = c.flush()     // the next write returns the error
		}()
	}
	c.pending.Write(p)
	full := c.pending.Len() >= maxBatch
	c.mu.Unlock()
	if full {
		return len(p), c.flush()
	}
	return len(p), nil
}

func (c *batchingConn) flush() error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.mu.Lock()
	batch := c.pending
	c.pending = nil
	c.mu.Unlock()
	if batch == nil {
		return nil
	}
	_, err := c.Conn.Write(batch.Bytes())
	batch.Reset()
	batchBuffers.Put(batch)
	if err != nil {
		c.mu.Lock()
		c.err = err
		c.mu.Unlock()
		c.Conn.Close()
	}
	return err
}

// Close first sends what is pending, unless the client has stopped reading.
func (c *batchingConn) Close() error {
	_ = c.SetWriteDeadline(time.Now().Add(lastBatchTimeout))
	_ = c.flush() // the connection is closed either way
	return c.Conn.Close()
}
