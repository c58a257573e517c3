package ingress

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// responseCounter counts a container's responses, from which the host judges its version. They never affect routing.
type responseCounter struct {
	passed, failed, unavailable atomic.Int64
}

func (c *responseCounter) countStatus(status int) {
	switch {
	case status < http.StatusInternalServerError:
		c.passed.Add(1)
	case status == http.StatusServiceUnavailable:
		c.unavailable.Add(1)
	default:
		c.failed.Add(1)
	}
}

// countAttempt counts the result of sending a request. An error counts once for each request, and only if the container has
// accepted the connection and the client is not the cause.
func (c *responseCounter) countAttempt(x *exchange, response *http.Response, err error) {
	if err == nil {
		c.countStatus(response.StatusCode)
		return
	}
	uploadFailed := x.upload != nil && (x.upload.stalled.Load() || x.upload.failed.Load())
	if !errors.Is(err, errNoReplica) && !x.repeated && !uploadFailed && x.request.Context().Err() == nil {
		c.failed.Add(1)
	}
}

// countTunnelled counts a peer's request by the start of its HTTP/1 response, as [peekStatus] returns it.
func (c *responseCounter) countTunnelled(start string, abandoned bool) {
	_, code, _ := strings.Cut(start, " ")
	if status, err := strconv.Atoi(code); err == nil {
		c.countStatus(status)
	} else if !abandoned {
		c.failed.Add(1)
	}
}

// readCounts returns the counts of the current backends, by container.
func (in *inputs) readCounts() map[string]control.Counts {
	in.mu.Lock()
	defer in.mu.Unlock()
	all := map[string]control.Counts{}
	for _, b := range in.backends {
		counts := control.Counts{Unavailable: b.responses.unavailable.Load()}
		counts.Errors = counts.Unavailable + b.responses.failed.Load()
		counts.Requests = counts.Errors + b.responses.passed.Load()
		if counts.Requests > 0 {
			all[b.Container] = counts
		}
	}
	return all
}
