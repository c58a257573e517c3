//go:build compat

package compat

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The push waits for a replica's health check while three controllers follow each other: a new one that fails, the previous one,
// and the new one.
func TestPreviousReleaseUpgradesDuringAPush(t *testing.T) {
	f := installPreviousRelease(t)
	machines := []*lab.Machine{f.m1, f.m2, f.m3}
	f.deployEverywhere("ingress")
	web := f.deploySite("web")
	news := f.deploySite("news")
	ca := f.run(f.m1, "mesh cert ca")
	old := f.status()
	f.useCheckout(buildCurrentCheckout(t))
	f.startGatedPush(news, machines)
	untouched := web.Containers(machines...)
	waiting := news.Containers(machines...)

	news.UnderRequests(ca, func() {
		f.upgradeToFailingController(old)
		assertEqual(t, "release after the controller's rollback", f.newestRelease(previousCLI, news).State, api.ReleaseRunning)
		// A host is not replaced while it updates a module, so the upgrade cannot end before the push.
		must(t, f.interruptUpgrade(checkoutUpgrade, "host", func() {
			assertEqual(t, "release under the new controller", f.newestRelease("mesh", news).State, api.ReleaseRunning)
			assertEqual(t, "containers of the release", news.Containers(machines...), waiting)
			f.await("the push has ended", func(meshStatus) bool {
				f.openGates(news, machines)
				return f.newestRelease("mesh", news).Done()
			})
		}))
	}, machines...)
	assertEqual(t, "other containers after the upgrade", web.Containers(machines...), untouched)
	assertEqual(t, "release after its health checks", f.newestRelease("mesh", news).State, api.ReleaseSucceeded)
	upgraded := f.status()
	upgraded.assertReplaced(t, old, "controller", "m1")
	for _, m := range machines {
		upgraded.assertReplaced(t, old, news.Name, m.Name)
	}
}

// startGatedPush has the previous CLI push a version that is unhealthy until [fleet.openGates]. It returns once a replica has started.
func (f *fleet) startGatedPush(site labtest.Site, machines []*lab.Machine) {
	const commit = `cd "/srv/$1"; sed -i 's|"path": "/page"|"path": "/ready", "window": 3600|' module.json
echo 2 >version; git commit -qam 'Wait for a file'; git push -q "http://$2/$1.git" main`
	f.run(f.git, commit, site.Name, f.git.Address)
	f.run(f.m1, `"$1" repo refresh; "$1" build "$2"; setsid "$1" push --behind --soak 0 --yes >/dev/null 2>&1 &`, previousCLI, site.Name)
	testenv.Eventually(f.t, nodeTimeout, "a new replica has started", func() bool {
		return strings.Count(site.Containers(machines...), "\n") > len(machines)
	})
}

// openGates ignores a container that stops meanwhile.
func (f *fleet) openGates(site labtest.Site, machines []*lab.Machine) {
	const script = `for id in $(docker ps --quiet --filter "label=mesh.module=$1"); do docker exec "$id" touch /www/ready || true; done`
	for _, m := range machines {
		f.run(m, script, site.Name)
	}
}

func (f *fleet) newestRelease(cli string, site labtest.Site) api.Release {
	var history api.ReleaseListOut
	must(f.t, testenv.DecodeJSON(f.run(f.m1, `"$1" history "$2" -o json`, cli, site.Name), &history))
	return history.Releases[0]
}
