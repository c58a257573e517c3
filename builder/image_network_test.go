package builder_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestStepsHaveANetworkOnlyWhenItIsOn(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := testenv.ServeOutside(t, http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		requests.Add(1)
		fmt.Fprint(w, request.RequestURI)
	}))
	r := newImageRig(t)
	add := "ADD " + server + "/file /file"
	carryTrigger(t, r.client, add)
	for _, dockerfile := range []string{fromBusybox + "RUN --network=default wget -O /file " + server + "/file", fromBusybox + add, "FROM trigger:1"} {
		requests.Store(0)
		job := imageJob(t, "", dockerfile)
		r.Network.Enabled = false
		off := r.failed(job, schema.OutcomeFailed, builder.ReasonNetworkOff)
		wantContains(t, "remedy", off.Error.Remedy, "mesh assign builder --node one --set network=on")

		r.Network.Enabled = true
		none := r.failed(imageJob(t, `"network": "none"`, dockerfile), schema.OutcomeFailed, builder.ReasonNetworkOff)
		wantContains(t, "remedy", none.Error.Remedy, `"network": "none"`)
		if n := requests.Load(); n > 0 {
			t.Errorf("%q: %d requests without a network", dockerfile, n)
		}

		on := r.built(job)
		r.pull(on).wantFiles(t, map[string]string{"file": "/file"})
		if !r.signed(on).Predicate.BuildDefinition.InternalParameters.Network {
			t.Errorf("%q: the provenance does not record the network", dockerfile)
		}
	}

	r.Network.Proxy = server
	job := imageJob(t, "", fromBusybox+"RUN wget -O /file http://packages.invalid/file && "+writeRandom)
	job.Verify = true
	proxied := r.built(job)
	r.pull(proxied).wantFiles(t, map[string]string{"file": "http://packages.invalid/file"})
	wantContains(t, "difference", proxied.Reproducible["i"].Difference, schema.DifferenceNetwork, "random")
}

func TestBaseImageTriggersCannotLeaveTheSandbox(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	r.Network.Enabled = true
	job := imageJob(t, "", "FROM trigger:1\n")
	for _, flag := range []string{"--network=host", "--security=insecure"} {
		carryTrigger(t, r.client, "RUN "+flag+" true")
		wantContains(t, "message", r.failed(job, schema.OutcomeFailed, builder.ReasonDockerfile).Error.Message, flag)
	}
}
