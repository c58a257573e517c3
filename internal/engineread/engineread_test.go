package engineread

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
)

// failingEngine answers its first requests with an error, and the rest with an empty result.
type failingEngine struct {
	status          int
	message         string
	failures, calls int
}

func (e *failingEngine) RoundTrip(*http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	if e.calls++; e.calls <= e.failures {
		http.Error(response, e.message, e.status)
	} else {
		_, _ = io.WriteString(response, "null")
	}
	return response.Result(), nil
}

func TestReadsRetryOnlyInternalErrors(t *testing.T) {
	reads := map[string]func(context.Context, *client.Client) error{
		"List": func(ctx context.Context, api *client.Client) error {
			_, err := List(ctx, api.ImageList, client.ImageListOptions{})
			return err
		},
		"Image": func(ctx context.Context, api *client.Client) error {
			_, err := Image(ctx, api.ImageInspect, "app")
			return err
		},
	}
	both := func(calls int) map[string]int { return map[string]int{"List": calls, "Image": calls} }
	for _, c := range []struct {
		status   int
		message  string
		failures int
		calls    map[string]int
	}{
		{500, `retrieving parent of image "5fc7": locating image with ID "5fc7": image not known`, 2, both(3)},
		{500, `checking if image "b8fa" is dangling: locating item named "manifest" for image with ID "5b49": file does not exist`, 2, both(3)},
		{500, "container bf46 does not exist in database: no such container", 2, both(3)},
		{500, `no volume with name "data" found: no such volume`, 2, both(3)},
		{500, "image not known", 1000, map[string]int{"List": 51, "Image": 3}},
		{404, "failed to find image app: image not known", 2, both(1)},
		{403, "permission denied", 2, both(1)},
	} {
		for name, read := range reads {
			synctest.Test(t, func(t *testing.T) {
				engine := &failingEngine{status: c.status, message: c.message, failures: c.failures}
				api, err := client.New(client.WithHTTPClient(&http.Client{Transport: engine}), client.WithAPIVersion("1.41"))
				if err != nil {
					t.Fatal(err)
				}
				err = read(t.Context(), api)
				if engine.calls != c.calls[name] {
					t.Errorf("%s after %q: %d requests, want %d", name, c.message, engine.calls, c.calls[name])
				}
				if recovers := c.calls[name] > c.failures; recovers != (err == nil) || (!recovers && !strings.Contains(err.Error(), c.message)) {
					t.Errorf("%s after %q: error = %v, want recovery: %t", name, c.message, err, recovers)
				}
			})
		}
	}
}

func TestListReturnsTheResultOfARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		result, err := List(t.Context(), func(_ context.Context, filter string) (string, error) {
			if calls++; calls == 1 {
				return "", errdefs.ErrInternal
			}
			return filter, nil
		}, "all")
		if result != "all" || err != nil {
			t.Errorf("List = %q, %v; want the second call's result", result, err)
		}
	})
}
