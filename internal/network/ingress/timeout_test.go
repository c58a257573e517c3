package ingress

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

func TestRouteOutlastsTheDefaultResponseTimeout(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		arrived, finish := make(chan struct{}, 2), make(chan struct{})
		protect(front, back, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/report" {
				arrived <- struct{}{}
			}
			select {
			case <-finish:
			case <-r.Context().Done():
			}
		}, control.Route{Host: shop}, control.Route{Host: shop, Path: "/report", ResponseTimeout: 3600})
		results, client := make(chan string, 2), front.client(false)
		for _, size := range []int{1, 2 * maxBufferedBody} { // one for each transport
			request := must(http.NewRequest(http.MethodPost, shopURL+"/report", strings.NewReader(strings.Repeat("x", size))))
			go func() { results <- summary(client.RoundTrip(request)) }()
			<-arrived
		}
		expect(t, "a later request with the default", send(front.dial(true), "GET /", shop)[:3], "504")
		close(finish)
		expect(t, "responses", <-results+" "+<-results, "200 200")
	}, func(c *Config) { c.timeouts.response = 20 * time.Millisecond })
}

func TestRouteSetsAShorterResponseTimeout(t *testing.T) {
	for _, protocol := range []string{"http", "h2c"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			eachPath(t, func(t *testing.T, front, back *node) {
				back.deploy(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, control.Route{Host: shop, Protocol: protocol, ResponseTimeout: 1})
				expect(t, "status", send(front.dial(true), "GET /", shop)[:3], "504")
			})
		})
	}
}
