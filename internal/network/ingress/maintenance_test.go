package ingress

import (
	"strings"
	"testing"
)

func TestStoppedRouteServesTheMaintenancePageUntilAReplicaAnswers(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		front.table.Routes[0].Stopped = true
		front.sendTable()
		if got := send(front.dial(true), "GET /cart", shop, "Accept: text/html"); !strings.HasPrefix(got, "503") || !strings.Contains(got, "<h1>Down for maintenance") {
			t.Errorf("response = %q, want 503 and the maintenance page", got)
		}
		back.deploy(reply("open"))
		expect(t, "response with a stale table", send(front.dial(true), "GET /", shop), "200 open")
	})
}
