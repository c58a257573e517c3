package extension

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"time"
)

// postClient does not follow redirects, so that data only goes to the URL that the operator configured.
var postClient = &http.Client{
	Timeout:       10 * time.Second,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Refused is the error that [Post] returns for a non-2xx response.
type Refused struct{ Status int }

func (r Refused) Error() string {
	return fmt.Sprintf("server returned %d %s", r.Status, http.StatusText(r.Status))
}

// Throttled wraps the [Refused] error of a response that has a Retry-After header.
type Throttled struct {
	Refused
	RetryAfter time.Duration
}

func (t Throttled) Unwrap() error { return t.Refused }

// Post sends a request to a webhook or audit endpoint. For a non-2xx response, it returns [Refused] or [Throttled].
func Post(request *http.Request) error {
	response, err := postClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, 64<<10)
	if response.StatusCode/100 == 2 {
		return nil
	}
	if wait := parseRetryAfter(response.Header.Get("Retry-After"), time.Now()); wait > 0 {
		return Throttled{Refused{response.StatusCode}, wait}
	}
	return Refused{response.StatusCode}
}

// parseRetryAfter parses a number of seconds, which some servers send with a fraction, or an HTTP date. It returns
// 0 for anything else.
func parseRetryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseFloat(header, 64); err == nil && seconds > 0 {
		return time.Duration(min(seconds, math.MaxInt32) * float64(time.Second))
	}
	if at, err := http.ParseTime(header); err == nil {
		return max(0, at.Sub(now))
	}
	return 0
}
