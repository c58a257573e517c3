package reconcile

import (
	"net/http"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/bus"
)

// withConsumerReadiness makes /readyz fail until the controller's consumers have started. The host thus rolls back a
// new controller that would never read a report or a build result.
func (c *Controller) withConsumerReadiness(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" && c.Host.Ready() {
			if queues := c.awaitedQueues(); len(queues) > 0 {
				http.Error(w, "not yet consuming from the broker: "+strings.Join(queues, ", "), http.StatusServiceUnavailable)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// awaitedQueues returns the queues whose consumers have never subscribed.
//
// It returns none while connecting to the broker fails, even for a refused login, and ignores a subscription that is
// lost later. Either can affect every controller at once. The CLI uses only a ready controller, so the operator could
// then not diagnose or repair the broker.
func (c *Controller) awaitedQueues() []string {
	broker := c.bus.State()
	if !broker.Consuming && broker.LastError != "" {
		return nil
	}
	return slices.DeleteFunc(bus.ControllerQueues(c.id), func(queue string) bool { return slices.Contains(broker.Started, queue) })
}
