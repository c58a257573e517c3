package ingress

import (
	"fmt"
	"net/http"
	"testing"
)

func TestCopiesShareRequests(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		busy, finish := make(chan string), make(chan struct{})
		start := func(name, id, copyOf string) (kill func()) {
			kill, b := startApp(t, func(w http.ResponseWriter, r *http.Request) {
				if readAll(r.Body) == "slow" {
					busy <- name
					<-finish
				}
				fmt.Fprint(w, name)
			})
			b.ID, b.CopyOf = id, copyOf
			check(t, back.Set(t.Context(), b))
			return kill
		}
		// sample sends six requests, each when no more than the given number are in progress.
		sample := func(inProgress int) map[string]int {
			responses := map[string]int{}
			for range 6 {
				eventually(t, "the earlier requests have ended", func() bool {
					total := 0
					for _, c := range back.server.inputs.current.Load().routes.match(shop, "/").local {
						total += c.inProgress()
					}
					return total == inProgress
				})
				responses[post(front.client(true), "")]++
			}
			return responses
		}
		// spread discards a sample during which the poll reloaded the routes, because that restarts the copies' turns.
		spread := func(inProgress int) (responses map[string]int) {
			eventually(t, "six requests use the same routes", func() bool {
				before := back.server.inputs.current.Load()
				responses = sample(inProgress)
				return back.server.inputs.current.Load() == before
			})
			return responses
		}
		start("renamed", "shop/earlier-name", "")
		start("a", shopID, "")
		start("b", shopID+".2", shopID)
		kill := start("c", shopID+".3", shopID)
		expect(t, "idle copies", fmt.Sprint(spread(0)), "map[200 a:2 200 b:2 200 c:2]")

		slow := make(chan string)
		go func() { slow <- post(front.client(true), "slow") }()
		name := <-busy
		responses := spread(1)
		close(finish)
		expect(t, "requests to the busy copy", responses["200 "+name], 0)
		expect(t, "slow response", <-slow, "200 "+name)

		check(t, back.Hold(t.Context(), shopID+".3"))
		kill()
		expect(t, "while a copy is replaced", fmt.Sprint(spread(0)), "map[200 a:3 200 b:3]")
		start("crashed", shopID+".3", shopID)()
		responses = spread(0)
		expect(t, "responses of the working copies", responses["200 a"]+responses["200 b"], 6)
	})
}
