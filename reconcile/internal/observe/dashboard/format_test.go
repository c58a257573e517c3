package dashboard

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestFormatting(t *testing.T) {
	for _, test := range []struct{ got, want string }{
		{describeSection(api.Change{Type: "section", Resource: "host.config.data.shop"}), "the record of where the data of shop is"},
		{describeSection(api.Change{Type: "section", Resource: "host.config.broker"}), "the node's settings (broker)"},
		{describeSection(api.Change{Type: "container", Resource: "shop/web"}), ""},
		{nextRun(time.Now().Add(20 * time.Second)), "within a minute"},
		{nextRun(time.Now().Add(-time.Hour)), "within a minute"},
		{nextRun(time.Now().Add(84 * time.Hour)), "in 3 days"},
		{describeReadiness(api.ModuleReplicas{Ready: 1}), "1 to remove"},
		{formatCoresUsed(0), "0.00 cores"},
		{routeURL(api.Route{URL: "https://shop.example:8443/api/"}), "shop.example:8443/api"},
	} {
		if test.got != test.want {
			t.Errorf("formatted value = %q, want %q", test.got, test.want)
		}
	}
}
