package extension

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestParseRetryAfter(t *testing.T) {
	t.Parallel()
	now := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	for header, want := range map[string]time.Duration{
		"30": 30 * time.Second, "1.5": 1500 * time.Millisecond, "Wed, 01 Jan 2025 00:02:00 GMT": 2 * time.Minute,
		"": 0, "-1": 0, "NaN": 0, "soon": 0, "Tue, 31 Dec 2024 00:00:00 GMT": 0,
	} {
		if got := parseRetryAfter(header, now); got != want {
			t.Errorf("parseRetryAfter(%q) = %s, want %s", header, got, want)
		}
	}
}

func FuzzParseRetryAfter(f *testing.F) {
	f.Add("1e300")
	f.Add("Inf")
	f.Fuzz(func(t *testing.T, header string) {
		if got := parseRetryAfter(header, time.Unix(0, 0)); got < 0 {
			t.Errorf("parseRetryAfter(%q) = %s, want no negative duration", header, got)
		}
	})
}

func TestPostShowsTheCauseOfARefusal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ body, want string }{
		"no body":            {"", ""},
		"a cause":            {"no_text\n", ": no_text"},
		"the path":           {"Cannot POST /hooks/path-secret?key=query-secret", ": Cannot POST /…?key=…"},
		"credentials":        {"path-secret or header-secret is unknown", ": … or … is unknown"},
		"control characters": {"a\x00\xff\r\n\x1bb", ": a b"},
		"a long page":        {strings.Repeat("é", 1000), ": " + strings.Repeat("é", 200)},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusBadRequest)
				io.WriteString(w, c.body)
			}))
			defer server.Close()
			request, _ := http.NewRequest(http.MethodPost, server.URL+"/hooks/path-secret?key=query-secret", nil)
			request.Header.Set("Authorization", "Bearer header-secret")
			err := Post(request)
			if want := "server returned 400 Bad Request" + c.want; !errors.Is(err, Refused{Status: http.StatusBadRequest}) || err.Error() != want {
				t.Errorf("error = %q, want %q", err, want)
			}
		})
	}
}
