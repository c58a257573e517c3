package schema

import (
	"fmt"
	"slices"
	"strings"
)

// RefKind is the kind of value that a [Reference] resolves to.
type RefKind string

// The kinds of reference:
//
//   - ${name}: a setting.
//   - ${node.name}, ${node.address}, ${node.private-address}: the current node.
//   - ${module.commit}: the commit that the manifest was built from.
//   - ${module.nodes}: the module's nodes, as a list of [ModuleNode].
//   - ${route.host}, ${route.url}: the address of the module's first route; ${route.<id>.url}: of a container's.
//   - ${config.<NAME>}: a [ConfigExpression], in a Compose module.
//   - ${provision.<name>.host}, .port: the address of a required provision.
//   - ${provision.<name>.url}, .user, .password, .database: its credential, which is secret.
//   - ${provision.<name>.bare-url}, .jdbc-url: other forms of the URL; ${provision.<name>.<extra>.url}: of an extra database.
//   - ${secret.<name>}, ${secret.<name>.path}: a secret's value and file path.
const (
	RefSetting   RefKind = "setting"
	RefNode      RefKind = "node"
	RefModule    RefKind = "module"
	RefRoute     RefKind = "route"
	RefConfig    RefKind = "config"
	RefProvision RefKind = "provision"
	RefSecret    RefKind = "secret"
)

// ModuleNodes expands to the list of nodes that the module is assigned to. It is allowed only in a file's
// content. The controller searches for this string to find the modules to update when their nodes change.
const ModuleNodes = "${module.nodes}"

// Reference is one ${…} in a resource's string value. Name is empty for node and module references. Field
// is empty for settings and secret values.
type Reference struct {
	Kind  RefKind
	Name  string
	Field string
}

// String returns the reference in ${…} syntax.
func (r Reference) String() string {
	switch r.Kind {
	case RefSetting:
		return "${" + r.Name + "}"
	case RefConfig:
		return "${config." + r.Name + r.Field + "}"
	}
	if r.Name == "" {
		return "${" + string(r.Kind) + "." + r.Field + "}"
	}
	if r.Field == "" {
		return "${" + string(r.Kind) + "." + r.Name + "}"
	}
	return "${" + string(r.Kind) + "." + r.Name + "." + r.Field + "}"
}

// SecretKey returns the reference's key in the [Resource.Secrets] map, or "" if the reference is not to a
// secret value. A module's own secret has the key "secret.NAME". A provider's [Credential] is stored as JSON
// under "provision.NAME".
func (r Reference) SecretKey() string {
	if (r.Kind == RefSecret && r.Field == "") || (r.Kind == RefProvision && credentialField.MatchString(r.Field)) {
		return string(r.Kind) + "." + r.Name
	}
	return ""
}

// Escape escapes each "${" in s, so that [Expand] returns s unchanged. If s ends in "$", do not append a
// ${…} reference to the result: Expand would read "$${" as an escape.
func Escape(s string) string { return strings.ReplaceAll(s, "${", "$${") }

// Expand replaces each ${…} in s with the text that the resolve callback returns, and each "$${" with a
// literal "${". Substituted text is not expanded again.
func Expand(s string, resolve func(Reference) (string, error)) (string, error) {
	if !strings.Contains(s, "${") {
		return s, nil
	}
	var out strings.Builder
	for {
		i := strings.Index(s, "${")
		if i < 0 {
			out.WriteString(s)
			return out.String(), nil
		}
		if i > 0 && s[i-1] == '$' {
			out.WriteString(s[:i-1])
			out.WriteString("${")
			s = s[i+2:]
			continue
		}
		inside, rest, closed := strings.Cut(s[i+2:], "}")
		if !closed {
			return "", fmt.Errorf(`"${" without a closing "}"; write "$${" for a literal "${"`)
		}
		reference, err := parseReference(inside)
		if err != nil {
			return "", err
		}
		text, err := resolve(reference)
		if err != nil {
			return "", err
		}
		out.WriteString(s[:i])
		out.WriteString(text)
		s = rest
	}
}

// References returns the ${…} references in s, in order.
func References(s string) ([]Reference, error) {
	var list []Reference
	_, err := Expand(s, func(r Reference) (string, error) {
		list = append(list, r)
		return "", nil
	})
	return list, err
}

func parseReference(textInBraces string) (Reference, error) {
	if rest, isConfig := strings.CutPrefix(textInBraces, "config."); isConfig && configExpression.MatchString(rest) {
		name, _, _ := strings.Cut(rest, " ")
		return Reference{Kind: RefConfig, Name: name, Field: rest[len(name):]}, nil
	}
	parts := strings.SplitN(textInBraces, ".", 3)
	switch {
	case len(parts) == 1 && textInBraces != "":
		return Reference{Kind: RefSetting, Name: textInBraces}, nil
	case textInBraces == "node.name", textInBraces == "node.address", textInBraces == "node.private-address":
		return Reference{Kind: RefNode, Field: parts[1]}, nil
	case textInBraces == "module.commit", textInBraces == "module.nodes":
		return Reference{Kind: RefModule, Field: parts[1]}, nil
	case textInBraces == "route.host", textInBraces == "route.url":
		return Reference{Kind: RefRoute, Field: parts[1]}, nil
	case len(parts) == 2 && parts[0] == "secret":
		return Reference{Kind: RefSecret, Name: parts[1]}, nil
	case len(parts) == 3 && parts[0] == "provision" && (parts[2] == "host" || parts[2] == "port" || credentialField.MatchString(parts[2])),
		len(parts) == 3 && parts[0] == "route" && (parts[2] == "host" || parts[2] == "url"),
		len(parts) == 3 && parts[0] == "secret" && parts[2] == "path":
		return Reference{Kind: RefKind(parts[0]), Name: parts[1], Field: parts[2]}, nil
	}
	return Reference{}, fmt.Errorf("%s is not a valid reference: valid forms are ${<setting>}, ${node.name}, ${node.address}, ${node.private-address}, "+
		"${module.commit}, ${module.nodes}, ${route.host}, ${route.url}, ${provision.<name>.host} (also .port, .url, .user, .password and .database), "+
		"${secret.<name>} and ${secret.<name>.path}; write \"$${\" for a literal \"${\"",
		quote("${"+textInBraces+"}"))
}

// TakesFromMesh reports whether a variable of a container or job refers to a provision, a secret or a route. A module's config
// does not override such a variable: it often comes from a laptop, whose DATABASE_URL must not replace the mesh's database.
func (r Resource) TakesFromMesh(variable string) bool {
	references, _ := References(r.Env[variable]) // syntax errors are reported when the text is expanded
	return slices.ContainsFunc(references, func(r Reference) bool { return r.Kind == RefProvision || r.Kind == RefSecret || r.Kind == RefRoute })
}
