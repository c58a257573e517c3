package schema

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// checkResources runs the resource checks that apply to every document type.
func (c *checker) checkResources(at jsonPath, resources []Resource) {
	index := make(map[string]int, len(resources))
	for i, r := range resources {
		if first, duplicate := index[r.ID]; duplicate && r.ID != "" {
			c.addError(at.child(i, "id"), "%s is the id of resources[%d] too", quote(r.ID), first)
			continue
		}
		index[r.ID] = i
	}
	ids := sortedKeys(index)
	for i, r := range resources {
		for field, list := range map[string][]string{"after": r.After, "restart-on": r.RestartOn} {
			for j, id := range list {
				if _, known := index[id]; !known {
					c.addError(at.child(i, field, j), "no resource has the id %s%s", quote(id), c.suggestClosestName(id, ids))
				} else if id == r.ID {
					c.addError(at.child(i, field, j), "%s refers to itself", quote(id))
				}
			}
		}
		c.validateHealthCheck(at.child(i, "health"), r)
		c.checkContainer(at.child(i), r)
	}
	c.checkDependencyCycles(at, resources, index)
	c.checkPorts(at, resources)
}

// checkDependencyCycles rejects cycles in the resources' "after" lists.
func (c *checker) checkDependencyCycles(at jsonPath, resources []Resource, indexByID map[string]int) {
	const (
		unseen = iota
		open
		done
	)
	state := make([]int, len(resources))
	type step struct{ resource, next int }
	for start := range resources {
		if state[start] != unseen {
			continue
		}
		stack := []step{{start, 0}}
		state[start] = open
		for len(stack) > 0 {
			top := &stack[len(stack)-1]
			after := resources[top.resource].After
			if top.next == len(after) {
				state[top.resource] = done
				stack = stack[:len(stack)-1]
				continue
			}
			to, known := indexByID[after[top.next]]
			top.next++
			if !known || to == top.resource {
				continue
			}
			switch state[to] {
			case unseen:
				state[to] = open
				stack = append(stack, step{to, 0})
			case open:
				var cycle []string
				for i := slices.IndexFunc(stack, func(s step) bool { return s.resource == to }); i < len(stack); i++ {
					cycle = append(cycle, truncate(resources[stack[i].resource].ID))
				}
				if len(cycle) > 8 {
					cycle = append(cycle[:8], "…")
				}
				c.addError(at.child(top.resource, "after", top.next-1), "dependency cycle: %s", strings.Join(append(cycle, truncate(resources[to].ID)), " after "))
			}
		}
	}
}

// checkPorts rejects a node port that is published twice.
func (c *checker) checkPorts(at jsonPath, resources []Resource) {
	taken := make(map[Port]string)
	for i, r := range resources {
		for j, p := range r.Ports {
			if p.HostSetting != "" {
				continue // the controller checks the port once it knows the setting's value
			}
			key := p.Published()
			if holder, duplicate := taken[key]; duplicate {
				c.addError(at.child(i, "ports", j), "port %d/%s of the node is published by %s already", key.Host, key.Protocol, quote(holder))
			}
			taken[key] = r.ID
		}
	}
}

// checkPaths checks that the module's paths on the node do not conflict. It covers resources, secret files
// and grant directories. It also rejects container mounts whose source is a Mesh-managed file.
func (mc moduleChecker) checkPaths() {
	var owned []OwnedPath
	var locations []jsonPath
	add := func(at jsonPath, path, kind, owner string) {
		if path != "" {
			owned, locations = append(owned, OwnedPath{path, kind, owner}), append(locations, at)
		}
	}
	for i, p := range mc.provides {
		add(mc.at.child("provides", i, "grants"), p.Grants, PathGrants, fmt.Sprintf("the grants of provision %q", truncate(p.Name)))
	}
	for i, r := range mc.resources {
		if r.Type == TypeDirectory || r.Type == TypeFile || r.Type == TypeArchive {
			add(mc.at.child("resources", i, "path"), r.Path, r.Type, fmt.Sprintf("%s %q", r.Type, truncate(r.ID)))
		}
	}
	for _, name := range sortedKeys(mc.secrets) {
		add(mc.at.child("secrets", name), mc.secrets[name], PathSecret, fmt.Sprintf("the credential of %q", truncate(name)))
	}
	for _, name := range sortedKeys(mc.ownSecrets) {
		at := mc.at.child("own-secrets", name)
		if n, _ := mc.root.lookupPath(at...); n.kind == '{' {
			at = at.child("path")
		}
		add(at, mc.ownSecrets[name].Path, PathSecret, fmt.Sprintf("own secret %q", truncate(name)))
	}
	mc.checkPathConflicts(owned, locations)
	mc.checkMounts(mc.at.child("resources"), mc.resources, owned)
}

// checkPathConflicts records an error for each path conflict. locations[i] is where owned[i] is declared.
func (c *checker) checkPathConflicts(owned []OwnedPath, locations []jsonPath) {
	for i, p := range owned {
		if p.Path == "/" && p.Kind != TypeDirectory {
			c.addError(locations[i], "only a directory resource can have the path /")
		}
	}
	for _, found := range PathConflicts(owned) {
		c.addError(locations[found.Second], "%s", found.Message)
	}
}

// checkMounts rejects a container mount whose source is a Mesh-managed file rather than a directory. The host
// updates a file by renaming a new one over it. A bind mount stays attached to the old file, so the container
// would never see the update.
func (c *checker) checkMounts(at jsonPath, resources []Resource, owned []OwnedPath) {
	files := make(map[string]string)
	for _, p := range owned {
		if p.Kind == TypeFile || p.Kind == PathSecret {
			files[p.Path] = p.Owner
		}
	}
	for i, r := range resources {
		for j, m := range r.Mounts {
			source := at.child(i, "mounts", j, "source")
			if owner, isFile := files[m.Source]; isFile {
				c.addError(source, "mounts a single file (%s), which keeps its old content when the file is replaced; mount its directory %s",
					owner, truncate(path.Dir(m.Source)))
			} else if references, err := References(m.Source); err == nil && slices.ContainsFunc(references, func(r Reference) bool { return r.Kind == RefSecret }) {
				c.addError(source, "mounts a single file, which keeps its old content when the file is replaced; mount its directory")
			}
		}
	}
}
