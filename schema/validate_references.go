package schema

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// literalFields are the resource fields in which ${…} references are not expanded.
var literalFields = []string{"id", "type", "after", "artifact", "restart-on", "source", "digest", "image", "cloud-init"}

// checkReferences rejects ${…} references to anything the module does not declare.
func (mc moduleChecker) checkReferences(requiredProvisions map[string]bool) {
	list, exists := mc.root.lookupPath(mc.at.child("resources")...)
	if !exists {
		return
	}
	for i, resource := range list.children {
		at := appendJSONPath(mc.at.child("resources").format(), i)
		kind := resource.objectField("type")
		container := kind != nil && Resource{Type: kind.text}.RunsImage()
		for _, field := range resource.children {
			if !slices.Contains(literalFields, field.key) {
				mc.checkReferencesInJSONTree(field, appendJSONPath(at, field.key), container, requiredProvisions)
			}
		}
	}
}

// secretFieldPattern matches the container fields in which the host expands secret values.
var secretFieldPattern = regexp.MustCompile(`^(manifest\.)?resources\[\d+\]\.(env[.\[]|files\[\d+\]\.content$)`)

var routeHostPattern = regexp.MustCompile(`\.routes\[\d+\]\.host$`)

func (mc moduleChecker) checkReferencesInJSONTree(n *jsonNode, at string, inContainer bool, requiredProvisions map[string]bool) {
	if n.kind == '"' {
		_, err := Expand(n.text, func(r Reference) (string, error) {
			if r.Kind == RefConfig {
				return "", mc.checkConfigReference(r, at, inContainer, requiredProvisions)
			}
			if r.String() == ModuleNodes && !strings.HasSuffix(at, "].content") {
				return "", fmt.Errorf("%s: this list can be used only in the content of a file", ModuleNodes)
			}
			if r.Kind == RefRoute && routeHostPattern.MatchString(at) {
				return "", fmt.Errorf(`%s: a route's "host" cannot refer to a route; leave it out for the default name`, r)
			}
			if r.SecretKey() != "" && (!inContainer || !secretFieldPattern.MatchString(at)) {
				return "", fmt.Errorf(`%s: a secret value can be used only in a container's "env" and in the "content" of its "files"`, truncate(r.String()))
			}
			return "", mc.checkReferenceTarget(r, requiredProvisions)
		})
		if err != nil {
			mc.errs.add(n.start, at, "%s", err)
		}
	}
	for i, child := range n.children {
		childPath := appendJSONPath(at, i)
		if n.kind == '{' {
			childPath = appendJSONPath(at, child.key)
		}
		mc.checkReferencesInJSONTree(child, childPath, inContainer, requiredProvisions)
	}
}

// checkReferenceTarget returns an error if a ${…} reference names a setting, provision or secret that the
// module does not declare.
func (mc moduleChecker) checkReferenceTarget(r Reference, requiredProvisions map[string]bool) error {
	switch r.Kind {
	case RefSetting:
		if _, known := mc.settings[r.Name]; !known {
			return fmt.Errorf("%s: the module has no setting %s%s; write \"$${\" for a literal \"${\"",
				truncate(r.String()), quote(r.Name), mc.suggestClosestName(r.Name, sortedKeys(mc.settings)))
		}
	case RefRoute:
		forwards := func(route Route) bool { return route.Port != 0 }
		if !slices.ContainsFunc(routesOf(mc.resources, r.Name), forwards) {
			return fmt.Errorf(`%s: the module has no route with a port; add "routes": [{"port": PORT}] to a container`, r)
		}
	case RefProvision:
		provided := slices.ContainsFunc(mc.provides, func(p Provision) bool { return p.Name == r.Name })
		if !requiredProvisions[r.Name] && (!provided || r.SecretKey() != "") {
			return fmt.Errorf("%s: the module requires no provision %s%s",
				truncate(r.String()), quote(r.Name), mc.suggestClosestName(r.Name, sortedKeys(requiredProvisions)))
		}
		return mc.checkDatabaseReference(r)
	case RefSecret:
		_, secret := mc.secrets[r.Name]
		definition, own := mc.ownSecrets[r.Name]
		if own && r.Field == "path" && definition.Path == "" {
			return fmt.Errorf(`%s: the secret has no "path"; add one, or use its value as ${secret.%s}`, truncate(r.String()), truncate(r.Name))
		}
		if !own && r.Field == "" && requiredProvisions[r.Name] {
			return fmt.Errorf("%s: %s is a provision; use ${provision.%s.url}, .user, .password or .database", truncate(r.String()), quote(r.Name), truncate(r.Name))
		}
		if !secret && !own {
			return fmt.Errorf("%s: neither \"secrets\" nor \"own-secrets\" has %s%s", truncate(r.String()), quote(r.Name),
				mc.suggestClosestName(r.Name, append(sortedKeys(mc.secrets), sortedKeys(mc.ownSecrets)...)))
		}
	}
	return nil
}
