package schema

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// unexpanded are the fields of a resource in which no reference stands.
var unexpanded = []string{"id", "type", "after", "artifact", "restart-on", "source", "digest", "image"}

// checkReferences refuses ${…} that refer to nothing this module has.
func (u unit) checkReferences(required map[string]bool) {
	list, whole := u.root.walk(u.at.then("resources")...)
	if !whole {
		return
	}
	for i, resource := range list.children {
		at := joinPath(u.at.then("resources").path(), i)
		kind := resource.member("type")
		container := kind != nil && kind.text == TypeContainer
		for _, field := range resource.children {
			if !slices.Contains(unexpanded, field.key) {
				u.referencesIn(field, joinPath(at, field.key), container, required)
			}
		}
	}
}

// secretPlace matches the places in a container where the host expands secret values.
var secretPlace = regexp.MustCompile(`^(manifest\.)?resources\[\d+\]\.(env[.\[]|files\[\d+\]\.content$)`)

func (u unit) referencesIn(n *node, at string, container bool, required map[string]bool) {
	if n.kind == '"' {
		_, err := Expand(n.text, func(r Reference) (string, error) {
			if r.String() == ModuleNodes && !strings.HasSuffix(at, "].content") {
				return "", fmt.Errorf("%s: is a list, and stands in the content of a file only", ModuleNodes)
			}
			if r.SecretKey() != "" && (!container || !secretPlace.MatchString(at)) {
				return "", fmt.Errorf(`%s: a secret value can be used only in a container's "env" and in the "content" of its "files"`, clip(r.String()))
			}
			return "", u.resolve(r, required)
		})
		if err != nil {
			u.found.add(n.start, at, "%s", err)
		}
	}
	for i, child := range n.children {
		below := joinPath(at, i)
		if n.kind == '{' {
			below = joinPath(at, child.key)
		}
		u.referencesIn(child, below, container, required)
	}
}

// resolve says whether the module has what a reference asks for.
func (u unit) resolve(r Reference, required map[string]bool) error {
	switch r.Kind {
	case RefSetting:
		if _, known := u.settings[r.Name]; !known {
			return fmt.Errorf("%s: the module has no setting %s%s; write \"$${\" for a literal \"${\"",
				clip(r.String()), quote(r.Name), u.near(r.Name, sortedKeys(u.settings)))
		}
	case RefProvision:
		provided := slices.ContainsFunc(u.provides, func(p Provision) bool { return p.Name == r.Name })
		if !required[r.Name] && (!provided || r.SecretKey() != "") {
			return fmt.Errorf("%s: the module requires no provision %s%s", clip(r.String()), quote(r.Name), u.near(r.Name, sortedKeys(required)))
		}
	case RefSecret:
		_, secret := u.secrets[r.Name]
		definition, own := u.ownSecrets[r.Name]
		if own && r.Field == "path" && definition.Path == "" {
			return fmt.Errorf(`%s: the secret has no "path"; add one, or use its value as ${secret.%s}`, clip(r.String()), clip(r.Name))
		}
		if !own && r.Field == "" && required[r.Name] {
			return fmt.Errorf("%s: %s is a provision; use ${provision.%s.url}, .user, .password or .database", clip(r.String()), quote(r.Name), clip(r.Name))
		}
		if !secret && !own {
			return fmt.Errorf("%s: neither \"secrets\" nor \"own-secrets\" has %s%s", clip(r.String()), quote(r.Name),
				u.near(r.Name, append(sortedKeys(u.secrets), sortedKeys(u.ownSecrets)...)))
		}
	}
	return nil
}
