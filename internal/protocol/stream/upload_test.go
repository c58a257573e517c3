package stream

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"syscall"
	"testing"
)

// endlessBody is a request body that closes failed when its destination returns an error.
type endlessBody struct {
	io.ReadCloser
	failed chan struct{}
}

func (b endlessBody) WriteTo(w io.Writer) (int64, error) {
	defer close(b.failed)
	return io.Copy(w, rand.Reader)
}

// forwardEndlessUpload forwards to remote, and calls sent with the type of each frame for the client.
func forwardEndlessUpload(remote *net.TCPConn, failed chan struct{}, sent func(frameType)) error {
	h := &handler{target: Target{Ports: []uint16{80}, Dial: func(context.Context, uint16) (*net.TCPConn, error) { return remote, nil }}}
	request := httptest.NewRequest(http.MethodPost, pathForward+"?port=80", endlessBody{http.NoBody, failed})
	_, err := h.forward(request, &frameWriter{to: writerFunc(func(frame []byte) (int, error) {
		sent(frameType(frame[0]))
		return len(frame), nil
	})})
	return err
}

func TestForwardSendsNoEOFIfTheUploadReceivesTheReset(t *testing.T) {
	remote, server := tcpPair(t)
	io.WriteString(server, "!")
	failed := make(chan struct{})
	var frames []frameType
	err := forwardEndlessUpload(remote, failed, func(kind frameType) {
		frames = append(frames, kind)
		reset(server)
		<-failed
	})
	if want := []frameType{frameData}; !slices.Equal(frames, want) || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("frames = %v, error = %v; want %v and a reset", frames, err, want)
	}
}

func TestForwardSendsEOFWhileTheServerDoesNotRead(t *testing.T) {
	remote, server := tcpPair(t)
	server.CloseWrite()
	var frames []frameType
	forwardEndlessUpload(remote, make(chan struct{}), func(kind frameType) {
		frames = append(frames, kind)
		reset(server)
	})
	if want := []frameType{frameEOF}; !slices.Equal(frames, want) {
		t.Errorf("frames = %v, want %v", frames, want)
	}
}
