package dashboard

import (
	"errors"
	"io"
	"testing"
)

func TestInputQueueIsBoundedAndUnblocksItsReader(t *testing.T) {
	q := newInputQueue()
	if _, err := q.Write(make([]byte, maxUnreadInput)); err != nil {
		t.Fatal(err)
	}
	if _, err := q.Write([]byte("x")); !errors.Is(err, errUnreadInput) {
		t.Errorf("write to a full queue: error = %v, want %v", err, errUnreadInput)
	}
	go q.close()
	if n, err := io.Copy(io.Discard, q); n != maxUnreadInput || !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("read %d bytes, then %v; want %d, then %v", n, err, maxUnreadInput, io.ErrClosedPipe)
	}
}
