package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// claim is a resource's hold on something that the node has only once.
type claim struct {
	resource string
	name     string // such as "port 80/tcp", or anyPort
}

// anyPort is the claim of a resource that may listen on the node. Services and containers on the node's network declare no ports.
const anyPort = "a port"

func claimNames(r schema.Resource) (names []string) {
	if !isContainerOrService(r.Type) {
		return nil
	}
	for _, p := range r.Ports {
		names = append(names, fmt.Sprintf("port %d/%s", p.Published().Host, p.Published().Protocol))
	}
	for _, device := range r.Devices {
		path, _, _ := strings.Cut(device, ":")
		names = append(names, "device "+path)
	}
	if listensOnNode(r) {
		names = append(names, anyPort)
	}
	return names
}

func listensOnNode(r schema.Resource) bool {
	return r.Type == schema.TypeService || len(r.Ports) > 0 || slices.Contains(r.Networks, "host")
}

// addClaims adds those of r to claims, which may be nil.
func addClaims(claims map[claim]bool, r schema.Resource) map[claim]bool {
	if claims == nil {
		claims = map[claim]bool{}
	}
	for _, name := range claimNames(r) {
		claims[claim{r.ID, name}] = true
	}
	return claims
}

// droppedClaims returns the claims that a module may still hold, although it no longer declares them.
func (o *moduleOrder) droppedClaims(p *modulePlan, module string) map[claim]bool {
	o.node.mu.Lock()
	claims := maps.Clone(o.node.modules.get(module).claims)
	o.node.mu.Unlock()
	if release := o.releases.get(module); release != nil {
		for _, released := range release.Resources {
			claims = addClaims(claims, released.Resource)
		}
	}
	for i := range p.nodeResources {
		if r := &p.nodeResources[i]; schema.ModuleOf(r.ID) == module {
			for _, name := range claimNames(*r) {
				delete(claims, claim{r.ID, name})
			}
		}
	}
	return claims
}

// releaseClaims stops the old containers whose port or device another resource now declares. No update waits for one before this,
// so a swap cannot deadlock.
func (u *moduleUpdate) releaseClaims(ctx context.Context) {
	if u.restoring || len(u.steps) == 0 {
		return
	}
	for dropped := range u.order.droppedClaims(u.modulePlan, u.module) {
		isReplaced := slices.ContainsFunc(u.steps, func(step Step) bool { return step.ID == dropped.resource && step.Action == Replace })
		isWanted := slices.ContainsFunc(u.nodeResources, func(r schema.Resource) bool { return slices.Contains(claimNames(r), dropped.name) })
		c, exists := u.snapshot.containers[dropped.resource]
		if !exists || !isReplaced || !isWanted || dropped.name == anyPort || u.active.Err() != nil {
			continue
		}
		u.touched = true
		if err := u.suspend(ctx, c); err != nil {
			u.failResource(dropped.resource, err)
		}
	}
}
