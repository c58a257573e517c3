package ingress

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
)

func TestBatchingConnKeepsOrderAndFlushesOnClose(t *testing.T) {
	near, far := net.Pipe()
	var want strings.Builder
	go func() {
		c := &batchingConn{Conn: near}
		defer c.Close()
		for i := range 200 {
			io.WriteString(io.MultiWriter(c, &want), strings.Repeat(string(rune('a'+i%26)), i*i%(2*maxBatch)))
		}
	}()
	got := readAll(far)
	expect(t, "data is intact", got == want.String(), true)
}

func TestBatchingConnBoundsItsBufferAndReportsFailure(t *testing.T) {
	near, far := net.Pipe()
	c, written, result := &batchingConn{Conn: near}, 0, make(chan error)
	go func() {
		for ; ; written += 1 << 10 {
			if _, err := c.Write(make([]byte, 1<<10)); err != nil {
				result <- err
				return
			}
		}
	}()
	must(far.Read(make([]byte, 1)))
	far.Close()
	if err := <-result; !errors.Is(err, io.ErrClosedPipe) || written > 2*maxBatch {
		t.Errorf("error = %v after %d bytes, want %v after at most %d", err, written, io.ErrClosedPipe, 2*maxBatch)
	}
}

func TestBatchingConnClosesAlthoughTheClientDoesNotRead(t *testing.T) {
	near, far := net.Pipe()
	c := &batchingConn{Conn: near}
	must(io.WriteString(c, "unread"))
	check(t, c.Close())
	expect(t, "data", readAll(far), "")
}
