package engineread

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	logRetries = 20
	// podmanErrorStart starts the JSON of Podman's errors. A log starts with the header of a frame, or with a timestamp.
	podmanErrorStart = `{"cause":`
)

var errInPlaceOfLog = errors.New("the engine returned an error in place of the log")

// Log calls open, which requests a container's log without following it. If the container's process is ending, Podman
// responds with 200 and then writes its error as the log. Log retries that for about two seconds.
func Log(ctx context.Context, open func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	isTransient := func(err error) bool { return errors.Is(err, errInPlaceOfLog) }
	return backoff.RetryValue(ctx, backoff.Policy{Delay: retryDelay, Attempts: 1 + logRetries, Retryable: isTransient}, func() (io.ReadCloser, error) {
		body, err := open()
		if err != nil {
			return nil, err
		}
		return checkLog(body)
	})
}

// checkLog returns all of body, or closes it if it is an error.
func checkLog(body io.ReadCloser) (io.ReadCloser, error) {
	in := bufio.NewReader(body)
	start, _ := in.Peek(len(podmanErrorStart)) // a log may be shorter
	if string(start) != podmanErrorStart {
		return struct {
			io.Reader
			io.Closer
		}{in, body}, nil
	}
	defer body.Close()
	var failure struct{ Message string }
	if err := json.NewDecoder(in).Decode(&failure); err != nil {
		return nil, fmt.Errorf("decode the engine's error: %w", err)
	}
	return nil, fmt.Errorf("%w: %s", errInPlaceOfLog, failure.Message)
}
