package host

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/schema"
)

// servingBackends returns a module's backends that get requests.
func (br *backendRouter) servingBackends(module string) (serving []control.Backend) {
	all := br.backends()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if schema.ModuleOf(id) == module && isServing(all[id]) {
			serving = append(serving, all[id])
		}
	}
	return serving
}

// changedBackends returns the serving backends of those containers of version a that version b, which may be nil, does not have.
func (br *backendRouter) changedBackends(module string, a, b *lastGoodRelease) []control.Backend {
	return slices.DeleteFunc(br.servingBackends(module), func(backend control.Backend) bool {
		spec := a.findResource(backend.ID).Spec
		return spec == "" || spec == b.findResource(backend.ID).Spec
	})
}

// queryIngress returns the response of each ingress process. Two run during its upgrade.
func (br *backendRouter) queryIngress(ctx context.Context, request control.Request) []control.Response {
	ctx, cancel := context.WithTimeout(ctx, br.waits.ProbeTimeout)
	defer cancel()
	responses, err := br.ingressClient().Broadcast(ctx, request)
	if err != nil {
		br.log.Debug("failed to read the ingress's request counts", "error", err)
	}
	return responses
}

// readHistory returns the requests of the backends' containers together.
func (br *backendRouter) readHistory(ctx context.Context, backends ...control.Backend) (sum control.History) {
	for _, b := range backends {
		if b.Container == "" {
			continue
		}
		for _, response := range br.queryIngress(ctx, control.Request{Op: control.OpHistory, Container: b.Container}) {
			sum.Total = sum.Total.Plus(response.History.Total)
			sum.Waiting += response.History.Waiting
			sum.Seconds = errorrate.Seconds(sum.Seconds).Plus(response.History.Seconds)
			sum.Popular = append(sum.Popular, response.History.Popular...)
			sum.Failing = append(sum.Failing, response.History.Failing...)
		}
	}
	return sum
}

// readLoads returns the recent requests of each container that has had any.
func (br *backendRouter) readLoads(ctx context.Context) map[string]control.Load {
	loads := map[string]control.Load{}
	for _, response := range br.queryIngress(ctx, control.Request{Op: control.OpCounts}) {
		for container, load := range response.Loads {
			loads[container] = control.Load{Recent: loads[container].Recent.Plus(load.Recent), Outage: loads[container].Outage.Plus(load.Outage)}
		}
	}
	return loads
}

// hasVisitors reports whether one of the backends has a request, or has had one in about the last ten seconds.
func (br *backendRouter) hasVisitors(ctx context.Context, backends []control.Backend) bool {
	history := br.readHistory(ctx, backends...)
	return history.Waiting > 0 || errorrate.Seconds(history.Seconds).Last(errorrate.RecentLength).Sum().Requests > 0
}

// readErrorRates returns each module's recent requests for a report. They are only reported: errors withdraw and restart nothing.
func (br *backendRouter) readErrorRates(ctx context.Context) map[string]errorrate.Status {
	statuses := map[string]errorrate.Status{}
	loads := br.readLoads(ctx)
	if len(loads) == 0 {
		return statuses
	}
	for id, b := range br.backends() {
		if load, found := loads[b.Container]; found {
			status := statuses[schema.ModuleOf(id)]
			status.Recent = status.Recent.Plus(load.Recent)
			status.Outage = status.Outage.Plus(load.Outage)
			statuses[schema.ModuleOf(id)] = status
		}
	}
	return statuses
}

// withTrials adds the modules' trials to their statuses. The caller holds n.mu, so that they match the modules' outcomes.
func (n *nodeState) withTrials(statuses map[string]errorrate.Status) map[string]errorrate.Status {
	for module, t := range n.state.Trials {
		status := t.status()
		status.Recent = statuses[module].Recent
		status.Outage = statuses[module].Outage
		statuses[module] = status
	}
	return statuses
}
