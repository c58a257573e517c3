package extension

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// postClient does not follow redirects, so that data only goes to the URL that the operator configured.
var postClient = &http.Client{
	Timeout:       10 * time.Second,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Refused is the error that [Post] returns for a non-2xx response.
type Refused struct {
	Status int
	Body   string // the start of the response as one line, without the request's credentials
}

func (r Refused) Error() string {
	text := fmt.Sprintf("server returned %d %s", r.Status, http.StatusText(r.Status))
	if r.Body != "" {
		text += ": " + r.Body
	}
	return text
}

// Is lets [errors.Is] match a refusal by its status alone.
func (r Refused) Is(target error) bool { return target == Refused{Status: r.Status} }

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
	body, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10)) // the status decides
	if response.StatusCode/100 == 2 {
		return nil
	}
	refused := Refused{Status: response.StatusCode, Body: excerptResponse(request, string(body))}
	if wait := parseRetryAfter(response.Header.Get("Retry-After"), time.Now()); wait > 0 {
		return Throttled{refused, wait}
	}
	return refused
}

// excerptResponse returns the start of a response. Error pages often repeat the path or a token, which operators may not see again.
func excerptResponse(request *http.Request, body string) string {
	const minSecretBytes = 6 // shorter parts, such as api, also occur in ordinary words
	u := request.URL
	sent := []string{u.Path, u.RequestURI(), u.User.String(), request.Header.Get("Authorization"), request.Header.Get("Private-Token")}
	secrets := strings.FieldsFunc(strings.Join(sent, " "), func(r rune) bool { return strings.ContainsRune(" /?&=:", r) })
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // one may contain another
	if len(u.Path) > 1 {
		body = strings.ReplaceAll(body, u.Path, "/…")
	}
	for _, secret := range secrets {
		if len(secret) >= minSecretBytes {
			body = strings.ReplaceAll(body, secret, "…")
		}
	}
	words := strings.FieldsFunc(body, func(r rune) bool { return r == ' ' || r == unicode.ReplacementChar || !unicode.IsPrint(r) })
	return fmt.Sprintf("%.200s", strings.Join(words, " "))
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
