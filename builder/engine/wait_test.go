package engine

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/client"
)

// rotatedLogEngine is an engine whose container has printed two lines and exited. Its followed log lags behind the exit,
// and only the second line remains in its stored log.
type rotatedLogEngine struct{}

func (rotatedLogEngine) RoundTrip(r *http.Request) (*http.Response, error) {
	body, w := io.Pipe()
	printLine := func(line string) { fmt.Fprintf(w, "\x01\x00\x00\x00\x00\x00\x00%c%s\n", len(line)+1, line) }
	go func() {
		defer w.Close()
		switch {
		case strings.HasSuffix(r.URL.Path, "/json"):
			fmt.Fprint(w, `{"State": {"Status": "exited"}}`)
		case r.URL.Query().Has("follow"):
			printLine("first")
			select {
			case <-r.Context().Done():
			case <-time.After(runningPollInterval + logEndTimeout/2):
				printLine("last")
			}
		case strings.HasSuffix(r.URL.Path, "/logs"):
			printLine("last")
		}
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

func TestStartAndWaitReadsTheEndOfARotatedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api, err := client.New(client.WithHTTPClient(&http.Client{Transport: rotatedLogEngine{}}), client.WithAPIVersion("1.44"))
		if err != nil {
			t.Fatal(err)
		}
		var output []string
		err = (&Engine{api: api}).startAndWait(t.Context(), "c", func(line string) { output = append(output, line) })
		if want := []string{"first", "last"}; err != nil || !slices.Equal(output, want) {
			t.Errorf("output = %q, %v; want %q", output, err, want)
		}
	})
}
