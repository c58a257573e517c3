package engine

import (
	"errors"
	"io"

	"github.com/moby/moby/api/pkg/stdcopy"
)

// frameHeaderSize is the length of the header before each piece of an engine's multiplexed output.
const frameHeaderSize = 8

var errOutputTruncated = errors.New("the container engine truncated the command's output")

// demultiplex is like [stdcopy.StdCopy], but fails if the output ends inside a frame.
func demultiplex(stdout, stderr io.Writer, output io.Reader) error {
	var input, outFrames, errFrames writeCounter
	written, err := stdcopy.StdCopy(io.MultiWriter(stdout, &outFrames), io.MultiWriter(stderr, &errFrames), io.TeeReader(output, &input))
	// StdCopy writes each complete frame with one call.
	if err == nil && input.bytes != written+frameHeaderSize*(outFrames.calls+errFrames.calls) {
		return errOutputTruncated
	}
	return err
}

type writeCounter struct{ calls, bytes int64 }

func (c *writeCounter) Write(p []byte) (int, error) {
	c.calls++
	c.bytes += int64(len(p))
	return len(p), nil
}
