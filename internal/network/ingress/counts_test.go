package ingress

import (
	"context"
	"net/http"
	"strconv"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestReplicasNodeCountsItsResponses(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		arrived, ended := make(chan struct{}), make(chan struct{})
		_, b := startApp(t, func(w http.ResponseWriter, r *http.Request) {
			switch body := readAll(r.Body); body {
			case "drop":
				panic(http.ErrAbortHandler)
			case "hang":
				close(arrived)
				<-r.Context().Done()
				close(ended)
			default:
				w.WriteHeader(must(strconv.Atoi(body)))
			}
		})
		b.Container = "first"
		check(t, back.Set(t.Context(), b))
		counts := func() map[string]control.Counts {
			return must(back.Broadcast(t.Context(), control.Request{Op: control.OpCounts}))[0].Counts
		}
		client := front.client(false)
		for _, body := range []string{"200", "404", "500", "503", "drop"} {
			post(client, body)
		}
		ctx, giveUp := context.WithCancel(t.Context())
		go func() {
			<-arrived
			giveUp()
		}()
		summary(client.RoundTrip(must(testenv.PostOnce(ctx, shopURL, "hang"))))
		<-ended
		expect(t, "counts", counts()["first"], control.Counts{Requests: 5, Errors: 3, Unavailable: 1})
		expect(t, "response after the errors", post(client, "200"), "200")

		b.Container = "second"
		check(t, back.Set(t.Context(), b))
		post(client, "200")
		expect(t, "counts of the next container", counts()["second"], control.Counts{Requests: 1})
	})
}
