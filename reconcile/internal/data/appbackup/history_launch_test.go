package appbackup

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func (h *session) setConfig(a history.Action) error {
	in := api.ConfigChangeIn{Module: a.Module, Set: map[string]string{"SET_AT": strconv.Itoa(len(h.writes))}, Plain: true}
	if err := try(h, api.ConfigChange, in); err != nil {
		return err
	}
	return try(h, api.ReleaseStart, api.ReleaseIn{Module: a.Module})
}

// checkConfig compares the config that each replica has after the recovery with the listed one.
func (h *session) checkConfig() {
	for _, module := range history.Modules {
		listed := append(do(h.mesh, api.ConfigList, api.ConfigRef{Module: module}).Variables, api.ConfigVariable{})[0].Value
		for _, node := range nodeNames {
			if server := container(h.hosts[node].running.ResourcesOf(module)); server != nil && server.Env["SET_AT"] != listed {
				h.problems = append(h.problems, fmt.Sprintf("%s on %s has the config %q, but %q is listed", module, node, server.Env["SET_AT"], listed))
			}
		}
	}
}

// addDomain stores a name as mesh.json does, because the simulated hosts have no ingress.
func (h *session) addDomain(a history.Action) error {
	ctx := h.t.Context()
	return h.Context().Transact(ctx, func(tx pgx.Tx) error {
		return inventory.AddDomain(ctx, h.Context(), tx, api.Domain{Host: a.Node + ".example.org", Module: a.Module})
	})
}

// placeIfRemoved gives a module without replicas the default placement, as mesh deploy does.
func (h *session) placeIfRemoved(module string) error {
	if h.firstReplica(module) != "" {
		return nil
	}
	return try(h, api.PlacementPut, api.PlaceIn{Module: module})
}

// bindIfAmbiguous follows the advice for a module that has lost its database with a removal, if several servers could have the new one.
// Mesh reports one requirement at a time.
func (h *session) bindIfAmbiguous(module string) error {
	for range len(providerOf) * len(nodeNames) {
		node, blocked := h.findAmbiguous(module)
		if node == "" {
			break
		}
		h.note("  %s; %s", blocked.Message, blocked.Remedy)
		_, binding, _ := strings.Cut(blocked.Remedy, "--bind ")
		provision, provider, _ := strings.Cut(binding, "=")
		if err := try(h, api.AssignmentAdd, api.AssignIn{Module: module, Node: node, Bindings: map[string]string{provision: provider}}); err != nil {
			return err
		}
	}
	return nil
}

func (h *session) findAmbiguous(module string) (node string, _ api.Blocked) {
	for _, plan := range do(h.mesh, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes {
		for _, blocked := range plan.Blocked {
			if blocked.Module == module && blocked.Reason == compose.Ambiguous {
				return plan.Node, blocked
			}
		}
	}
	return "", api.Blocked{}
}
