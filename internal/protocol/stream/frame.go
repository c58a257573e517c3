package stream

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
)

// frameType is the first byte of a frame. The payload's length follows as two bytes, most significant first.
type frameType byte

const (
	frameData    frameType = iota + 1 // standard output, a connection's data, or the bytes that the relay forwards
	frameStderr                       // standard error
	frameEOF                          // a forwarded connection has no more data, but still accepts some
	frameResult                       // a result, as JSON; always the last frame
	frameWaiting                      // from the relay: why the host has not connected yet, as text
	frameReady                        // from the relay: the host has connected
)

const (
	headerSize = 3
	maxPayload = 32 << 10
	maxMessage = 4 << 10 // of an error; small enough to fit in a frame even if JSON escapes every byte
)

// result is the outcome of a request, or the relay's reason for closing a tunnel.
type result struct {
	ExitCode int    `json:"exitCode,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Message  string `json:"message,omitempty"`
}

// frameWriter writes each frame with a single call. It is not safe for concurrent use.
type frameWriter struct {
	to     io.Writer
	buffer []byte
}

// write sends payload, in several frames if it exceeds maxPayload.
func (w *frameWriter) write(kind frameType, payload []byte) error {
	for {
		size := min(len(payload), maxPayload)
		w.buffer = binary.BigEndian.AppendUint16(append(w.buffer[:0], byte(kind)), uint16(size))
		w.buffer = append(w.buffer, payload[:size]...)
		if _, err := w.to.Write(w.buffer); err != nil {
			return err
		}
		if payload = payload[size:]; len(payload) == 0 {
			return nil
		}
	}
}

func (w *frameWriter) writeResult(exitCode int, failure error) error {
	r := result{ExitCode: exitCode}
	if failure != nil {
		message := failure.Error()
		r.Reason, r.Message = ReasonOf(failure), message[:min(len(message), maxMessage)]
	}
	payload, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return w.write(frameResult, payload)
}

// stream returns a writer that sends frames of one type.
func (w *frameWriter) stream(kind frameType) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		if err := w.write(kind, p); err != nil {
			return 0, err
		}
		return len(p), nil
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

type frameReader struct {
	from    io.Reader
	header  [headerSize]byte
	payload []byte
}

// read returns the next frame, whose payload is valid until the next call. It never returns [io.EOF], because only
// a result frame ends a stream.
func (r *frameReader) read() (frameType, []byte, error) {
	if err := r.fill(r.header[:]); err != nil {
		return 0, nil, err
	}
	size := int(binary.BigEndian.Uint16(r.header[1:]))
	if size > maxPayload {
		return 0, nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", size, maxPayload)
	}
	r.payload = slices.Grow(r.payload[:0], size)[:size]
	return frameType(r.header[0]), r.payload, r.fill(r.payload)
}

func (r *frameReader) fill(p []byte) error {
	_, err := io.ReadFull(r.from, p)
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// decodeResult returns a result frame's exit code, or its failure as an [*Error].
func decodeResult(payload []byte) (int, error) {
	var r result
	if err := json.Unmarshal(payload, &r); err != nil {
		return 0, fmt.Errorf("decode the stream's result: %w", err)
	}
	if r.Reason != "" {
		return 0, &Error{Reason: r.Reason, Message: r.Message}
	}
	return r.ExitCode, nil
}
