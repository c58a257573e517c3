package schema

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// checkResources holds what is true of resources in every document.
func (c *checker) checkResources(at place, resources []Resource) {
	index := make(map[string]int, len(resources))
	for i, r := range resources {
		if first, twice := index[r.ID]; twice && r.ID != "" {
			c.tell(at.then(i, "id"), "%s is the id of resources[%d] too", quote(r.ID), first)
			continue
		}
		index[r.ID] = i
	}
	ids := sortedKeys(index)
	for i, r := range resources {
		for field, list := range map[string][]string{"after": r.After, "restart-on": r.RestartOn} {
			for j, id := range list {
				if _, known := index[id]; !known {
					c.tell(at.then(i, field, j), "no resource has the id %s%s", quote(id), c.near(id, ids))
				} else if id == r.ID {
					c.tell(at.then(i, field, j), "%s names itself", quote(id))
				}
			}
		}
		c.checkHealth(at.then(i, "health"), r)
		c.checkContainer(at.then(i), r)
	}
	c.checkOrder(at, resources, index)
	c.checkPorts(at, resources)
}

// checkOrder refuses resources that wait for each other in a circle.
func (c *checker) checkOrder(at place, resources []Resource, index map[string]int) {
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
			to, known := index[after[top.next]]
			top.next++
			if !known || to == top.resource {
				continue
			}
			switch state[to] {
			case unseen:
				state[to] = open
				stack = append(stack, step{to, 0})
			case open:
				var circle []string
				for i := slices.IndexFunc(stack, func(s step) bool { return s.resource == to }); i < len(stack); i++ {
					circle = append(circle, clip(resources[stack[i].resource].ID))
				}
				if len(circle) > 8 {
					circle = append(circle[:8], "…")
				}
				c.tell(at.then(top.resource, "after", top.next-1), "goes in a circle: %s", strings.Join(append(circle, clip(resources[to].ID)), " after "))
			}
		}
	}
}

// checkPorts refuses one port of the node published twice.
func (c *checker) checkPorts(at place, resources []Resource) {
	taken := make(map[Port]string)
	for i, r := range resources {
		for j, p := range r.Ports {
			key := p.Published()
			if holder, twice := taken[key]; twice {
				c.tell(at.then(i, "ports", j), "port %d/%s of the node is published by %s already", key.Host, key.Protocol, quote(holder))
			}
			taken[key] = r.ID
		}
	}
}

// checkPaths holds "one path, one owner" within a module, and that containers mount
// directories.
func (u unit) checkPaths() {
	var owned []OwnedPath
	var places []place
	add := func(at place, path, kind, owner string) {
		if path != "" {
			owned, places = append(owned, OwnedPath{path, kind, owner}), append(places, at)
		}
	}
	for i, p := range u.provides {
		add(u.at.then("provides", i, "grants"), p.Grants, PathGrants, fmt.Sprintf("the grants of provision %q", clip(p.Name)))
	}
	for i, r := range u.resources {
		if r.Type == TypeDirectory || r.Type == TypeFile || r.Type == TypeArchive {
			add(u.at.then("resources", i, "path"), r.Path, r.Type, fmt.Sprintf("%s %q", r.Type, clip(r.ID)))
		}
	}
	for _, name := range sortedKeys(u.secrets) {
		add(u.at.then("secrets", name), u.secrets[name], PathSecret, fmt.Sprintf("the credential of %q", clip(name)))
	}
	for _, name := range sortedKeys(u.ownSecrets) {
		at := u.at.then("own-secrets", name)
		if n, _ := u.root.walk(at...); n.kind == '{' {
			at = at.then("path")
		}
		add(at, u.ownSecrets[name].Path, PathSecret, fmt.Sprintf("own secret %q", clip(name)))
	}
	u.owners(owned, places)
	u.checkMounts(u.at.then("resources"), u.resources, owned)
}

// owners tells the conflicts among paths at the places they were declared.
func (c *checker) owners(owned []OwnedPath, places []place) {
	for i, p := range owned {
		if p.Path == "/" && p.Kind != TypeDirectory {
			c.tell(places[i], "the root of the machine belongs to nobody")
		}
	}
	for _, found := range PathConflicts(owned) {
		c.tell(places[found.Second], "%s", found.Message)
	}
}

// checkMounts refuses a single file as a mount: an atomic replacement of it would leave
// the container with the old one for ever.
func (c *checker) checkMounts(at place, resources []Resource, owned []OwnedPath) {
	files := make(map[string]string)
	for _, p := range owned {
		if p.Kind == TypeFile || p.Kind == PathSecret {
			files[p.Path] = p.Owner
		}
	}
	for i, r := range resources {
		for j, m := range r.Mounts {
			source := at.then(i, "mounts", j, "source")
			if owner, isFile := files[m.Source]; isFile {
				c.tell(source, "mounts a single file (%s), which keeps its old content when the file is replaced; mount its directory %s", owner, clip(path.Dir(m.Source)))
			} else if references, err := References(m.Source); err == nil && slices.ContainsFunc(references, func(r Reference) bool { return r.Kind == RefSecret }) {
				c.tell(source, "mounts a single file, which keeps its old content when the file is replaced; mount its directory")
			}
		}
	}
}
