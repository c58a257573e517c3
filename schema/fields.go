package schema

import (
	"encoding/json/jsontext"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/agext/levenshtein"
)

type jsonKind = jsontext.Kind

// resourceFields lists the JSON fields of each resource type, except the common fields "id", "type" and
// "after". Fields that differ between module.json, manifests and declarations are listed by payloadFields.
var resourceFields = map[string][]string{
	TypeDirectory: {"path", "mode", "owner"},
	TypeFile:      {"path", "mode", "owner", "content"},
	TypeArchive:   {"path", "strip", "sync-to"},
	TypeContainer: {"command", "entrypoint", "env", "env-files", "mounts", "ports", "networks", "dns", "devices",
		"limits", "user", "capabilities", "read-only", "restart", "stop-signal", "stop-timeout", "health", "labels",
		"files", "env-file-format", "run-once", "init", "working-dir", "hostname", "aliases", "extra-hosts", "tmpfs", "shm-size",
		"ulimits", "sysctls", "drop-capabilities", "groups", "security-options", "privileged", "stdin-open", "tty", "routes"},
	TypeJob: {"when", "schedule", "time-zone", "timeout", "command", "entrypoint", "env", "env-files", "env-file-format", "files",
		"mounts", "networks", "dns", "devices", "limits", "user", "groups", "capabilities", "drop-capabilities", "security-options",
		"read-only", "stop-signal", "stop-timeout", "labels", "init", "working-dir", "extra-hosts", "tmpfs", "shm-size", "ulimits"},
	TypeService: {"exec", "args", "env", "user", "directory", "restart", "restart-on", "stop-signal", "stop-timeout", "health", "handover"},
	TypeVM:      {"cpus", "memory", "disk", "cloud-init", "root", "firmware", "emulate", "sandbox", "network", "ports", "routes", "health", "stop-timeout"},
}

// payloadFields returns the names of the fields that supply a resource's content, such as "artifact", "image"
// or "sealed". They differ between module.json, manifests and declarations.
func payloadFields(doc documentKind, resourceType string) []string {
	runsImage := Resource{Type: resourceType}.RunsImage()
	switch {
	case doc == documentModule && (resourceType == TypeArchive || resourceType == TypeVM || runsImage):
		return []string{"artifact"}
	case doc != documentModule && resourceType == TypeArchive:
		return []string{"source", "digest"}
	case doc == documentDeclaration && runsImage:
		return []string{"image", "secrets", "expand-command"}
	case doc != documentModule && runsImage:
		return []string{"image"}
	case doc == documentDeclaration && resourceType == TypeFile:
		return []string{"sealed"}
	}
	return nil
}

func allowedContainerFileFields(doc documentKind) []string {
	if doc == documentModule {
		return []string{"target", "source", "content", "mode", "owner"}
	}
	return []string{"target", "data", "content", "mode", "owner"}
}

// artifactFields lists the JSON fields of each artifact kind, other than the "kind" field itself.
var artifactFields = map[string][]string{
	KindImage: {"dockerfile", "context", "args", "target", "platforms", "secrets", "network", "update"},
	KindBundle: {
		"path", "language", "package", "base", "entrypoint", "cgo", "files", "secrets", "network", "output", "fallback", "default-version", "args",
		"skip-migration",
	},
	KindArchive:  {"path"},
	KindUpstream: {"reference", "platforms", "update"},
}

var (
	resourceTypes = []string{TypeDirectory, TypeFile, TypeArchive, TypeContainer, TypeJob, TypeService}
	artifactKinds = []string{KindImage, KindBundle, KindArchive, KindUpstream}
)

// renamedFields maps old field names to current ones, per type.
var renamedFields = map[reflect.Type]map[string]string{
	reflect.TypeFor[Module](): {"needs": "own-secrets"},
}

// fieldHints maps common wrong field names to the intended field, for names that edit distance would not
// find.
var fieldHints = map[reflect.Type]map[string]string{
	reflect.TypeFor[Artifact](): {"type": "kind", "image": "reference", "directory": "path"},
	reflect.TypeFor[Resource](): {"kind": "type", "name": "id", "volumes": "mounts", "environment": "env",
		"depends-on": "after", "depends_on": "after", "dependsOn": "after", "healthcheck": "health",
		"network_mode": "networks", "cap_add": "capabilities", "stop_grace_period": "stop-timeout",
		"cap_drop": "drop-capabilities", "group_add": "groups", "security_opt": "security-options", "workdir": "working-dir",
		"cron": "schedule"},
	reflect.TypeFor[Route]():  {"domain": "host", "hostname": "host", "prefix": "path"},
	reflect.TypeFor[Health](): {"test": "exec", "start_period": "window"},
	reflect.TypeFor[Module](): {"dependencies": "requires", "depends": "requires", "secret": "own-secrets"},
}

// fieldSet holds the fields allowed in one JSON object. They depend on the object's "type" or "kind" field,
// and on the type of document.
type fieldSet struct {
	doc     documentKind
	goType  reflect.Type
	noun    string   // what error messages call the object, such as "a container"
	kind    string   // value of the object's "type" or "kind" field
	allowed []string // allowed field names, in the order that error messages list them
}

// allowedFields returns the fields that the JSON object n may have. It records an error if n's "type" or
// "kind" field is invalid.
func (c *checker) allowedFields(n *jsonNode, s *jsonShape, doc documentKind) fieldSet {
	set := fieldSet{doc: doc, goType: s.goType, noun: s.noun, allowed: s.names}
	switch s.goType {
	case reflect.TypeFor[Resource]():
		types := resourceTypes
		if doc == documentModule {
			types = moduleResourceTypes
		}
		set.kind = c.readTypeOrKindField(n, "type", "resource type", types)
		if set.kind == "" {
			return set
		}
		set.noun = prependIndefiniteArticle(set.kind)
		set.allowed = slices.Concat([]string{"id", "type", "after"}, payloadFields(doc, set.kind), resourceFields[set.kind])
	case reflect.TypeFor[Artifact]():
		set.kind = c.readTypeOrKindField(n, "kind", "artifact kind", artifactKinds)
		if set.kind == "" {
			return set
		}
		set.noun = prependIndefiniteArticle(set.kind) + " artifact"
		set.allowed = append([]string{"kind"}, artifactFields[set.kind]...)
	case reflect.TypeFor[ContainerFile]():
		set.allowed = allowedContainerFileFields(doc)
	case reflect.TypeFor[Port]():
		if doc == documentDeclaration {
			set.allowed = []string{"container", "host", "address", "protocol"}
		}
	}
	return set
}

func (c *checker) readTypeOrKindField(n *jsonNode, field, description string, allowedValues []string) string {
	d := n.objectField(field)
	if d == nil {
		c.errs.add(n.start, appendJSONPath(n.path(), field), "missing; specify the %s: %s", description, joinWithOr(allowedValues))
		return ""
	}
	if d.kind != '"' {
		return "" // checkShape reports the non-string value when it visits the field
	}
	if !slices.Contains(allowedValues, d.text) {
		hint := ""
		if near := closestName(d.text, allowedValues); near != "" {
			hint = fmt.Sprintf("; did you mean %q?", near)
		}
		c.errs.add(d.start, d.path(), "%s is not a valid %s: expected %s%s", quote(d.text), description, joinWithOr(allowedValues), hint)
		d.rejected = true
		return ""
	}
	return d.text
}

// unknownFieldMessage explains why a field is not allowed and, if possible, names the field to use instead.
//
// suggest takes the name of that replacement field and returns an example value, or "" for none. The example
// is the user's value, rewritten in the right syntax. suggest("artifacts") must return a single artifact, not
// a map of artifacts.
func (f fieldSet) unknownFieldMessage(name string, suggest func(intended string) string) string {
	if renamed := renamedFields[f.goType][name]; renamed != "" {
		return fmt.Sprintf("is called %q now; rename it", renamed)
	}
	if f.goType == reflect.TypeFor[Resource]() {
		if message := f.misplacedFieldMessage(name); message != "" {
			if wanted := suggest("artifacts"); name == "image" && wanted != "" {
				message += `; define it under "artifacts" as ` + wanted
			}
			return message
		}
	}
	for _, field := range f.allowed {
		if strings.EqualFold(field, name) {
			return fmt.Sprintf("not a field of %s: names are case-sensitive, write %q", f.noun, field)
		}
	}
	message := "not a field of " + f.noun
	if owners := f.typesWithField(name); len(owners) > 0 {
		message += fmt.Sprintf(" (%s)", hintWhichTypesHaveField(owners))
	}
	if hint := fieldHints[f.goType][name]; hint != "" && slices.Contains(f.allowed, hint) {
		return message + didYouMeanSuffix(hint, suggest(hint))
	}
	if near := closestName(name, f.allowed); near != "" {
		return message + didYouMeanSuffix(near, suggest(near))
	}
	if len(f.allowed) <= 15 {
		return message + "; valid fields are " + strings.Join(f.allowed, ", ")
	}
	return message
}

func didYouMeanSuffix(field, suggestedValue string) string {
	if suggestedValue != "" {
		return fmt.Sprintf("; did you mean %q: %s?", field, suggestedValue)
	}
	return fmt.Sprintf("; did you mean %q?", field)
}

// misplacedFieldMessage returns the error message for a resource field that belongs in another type of
// document, such as "image" in a module.json. It returns "" for any other field.
func (f fieldSet) misplacedFieldMessage(name string) string {
	switch {
	case f.doc == documentModule && slices.Contains([]string{"source", "digest", "image"}, name):
		return fmt.Sprintf("module.json cannot contain %q: the build sets this field; refer to the build output with \"artifact\" instead", name)
	case f.doc == documentModule && name == "sealed":
		return `module.json cannot contain "sealed": secrets are declared under "secrets" and "own-secrets", and sealed for each node`
	case f.doc == documentManifest && name == "sealed":
		return `a manifest cannot contain "sealed": secrets are sealed for each node, in its declaration`
	case f.doc != documentModule && name == "artifact":
		return unresolvedArtifactMessage(f.doc)
	}
	return ""
}

func unresolvedArtifactMessage(doc documentKind) string {
	return fmt.Sprintf("%s must not contain \"artifact\": every artifact is replaced by its digest when it is built", nouns[documentTypes[doc]])
}

// typesWithField lists the other resource types or artifact kinds that have a field with the given name. It
// returns plural nouns, such as "containers", for use in an error message.
func (f fieldSet) typesWithField(name string) []string {
	var table map[string][]string
	var order []string
	switch f.goType {
	case reflect.TypeFor[Resource]():
		table, order = resourceFields, resourceTypes
	case reflect.TypeFor[Artifact]():
		table, order = artifactFields, artifactKinds
	}
	var owners []string
	for _, kind := range order {
		if kind != f.kind && slices.Contains(table[kind], name) {
			owners = append(owners, pluralizeKind(kind))
		}
	}
	return owners
}

func pluralizeKind(kind string) string {
	if kind == TypeDirectory {
		return "directories"
	}
	return kind + "s"
}

func prependIndefiniteArticle(noun string) string {
	if strings.ContainsRune("aeiou", rune(noun[0])) {
		return "an " + noun
	}
	return "a " + noun
}

func joinWithOr(values []string) string {
	return strings.Join(values[:len(values)-1], ", ") + " or " + values[len(values)-1]
}

func hintWhichTypesHaveField(pluralTypeNames []string) string {
	if len(pluralTypeNames) == 1 {
		return pluralTypeNames[0] + " have it"
	}
	return strings.Join(pluralTypeNames[:len(pluralTypeNames)-1], ", ") + " and " + pluralTypeNames[len(pluralTypeNames)-1] + " have it"
}

// closestName returns the candidate most similar to name, or "" if none is close. It picks the smallest edit
// distance, allowing at most one wrong letter per three characters of name. As a fallback, it accepts a candidate
// that starts with name, or one that name extends with a dash. The shorter string must have at least four
// characters.
func closestName(name string, candidates []string) string {
	if len(name) > 64 {
		return ""
	}
	folded := strings.ToLower(strings.ReplaceAll(name, "_", "-"))
	best, least := "", len(folded)/3*2+1
	for _, candidate := range candidates {
		if d := levenshtein.Distance(folded, strings.ToLower(candidate), typoCosts); d < least {
			best, least = candidate, d
		}
	}
	if best != "" {
		return best
	}
	for _, candidate := range candidates {
		if (len(candidate) >= 4 && strings.HasPrefix(folded, candidate+"-")) || (len(folded) >= 4 && strings.HasPrefix(candidate, folded)) {
			return candidate
		}
	}
	return ""
}

// typoCosts makes a swap of two letters as close as one wrong letter. Both cost 2, and a missing or extra letter costs 1.
var typoCosts = levenshtein.NewParams().SubCost(2)

// sortedKeys returns the keys of m in order, which keeps errors deterministic.
func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
