package schema

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// This file holds the semantic checks, which find dangling references and conflicting fields.

var namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`) })

// artifactFieldPattern matches the places where module.json refers to an artifact.
var artifactFieldPattern = regexp.MustCompile(`^(resources\[\d+\]|profiles[.[][^.]+)\.artifact$`)

// jsonPath is a path into the document, as a sequence of field names and list indexes.
type jsonPath []any

func (p jsonPath) child(steps ...any) jsonPath { return append(slices.Clip(p), steps...) }

// addError records a validation error for the JSON path p. If the document has no value at p, the error
// points at the closest enclosing value.
func (c *checker) addError(p jsonPath, format string, args ...any) {
	if n, _ := c.root.lookupPath(p...); !c.alreadyRejected(p) {
		c.errs.add(n.start, p.format(), format, args...)
	}
}

// addKeyError is like addError but points at the field name instead of the value.
func (c *checker) addKeyError(p jsonPath, format string, args ...any) {
	n, exists := c.root.lookupPath(p...)
	offset := n.start
	if exists && n.key != "" {
		offset = n.keyStart
	}
	if !c.alreadyRejected(p) {
		c.errs.add(offset, p.format(), format, args...)
	}
}

// alreadyRejected reports whether p is inside a JSON value that an earlier validation step rejected.
func (c *checker) alreadyRejected(p jsonPath) bool {
	n := c.root
	for _, step := range p {
		at := -1
		switch step := step.(type) {
		case string:
			at = slices.IndexFunc(n.children, func(child *jsonNode) bool { return child.key == step })
		case int:
			at = step
		}
		if at < 0 || at >= len(n.children) {
			return false
		}
		if n = n.children[at]; n.rejected {
			return true
		}
	}
	return false
}

func (p jsonPath) format() string {
	path := ""
	for _, step := range p {
		path = appendJSONPath(path, step)
	}
	return path
}

// moduleChecker validates the fields that module.json and manifests share.
type moduleChecker struct {
	*checker
	at         jsonPath
	provides   []Provision
	requires   []Requirement
	claims     []Claim
	settings   map[string]Setting
	resources  []Resource
	secrets    map[string]string
	ownSecrets map[string]OwnSecret
}

func (c *checker) checkModule(m *Module) {
	if m.Name == "artifact" {
		c.addError(jsonPath{"name"}, `"artifact" is reserved and cannot be used as a module name`)
	}
	c.visitArtifactKeys(c.root, nil, func(n *jsonNode, path string) {
		if !artifactFieldPattern.MatchString(path) {
			c.errs.add(n.keyStart, path, `"artifact" is reserved and cannot be used as a name`)
		}
	})
	mc := moduleChecker{c, nil, m.Provides, m.Requires, m.Claims, m.Settings, m.Resources, m.Secrets, m.OwnSecrets}
	c.checkArtifacts(m)
	c.checkSourcePaths(m)
	c.checkCompose(m)
	c.checkProfiles(m)
	c.checkVMs(m)
	mc.checkAllModuleFields()
}

func (c *checker) checkManifest(m *Manifest) { c.checkManifestAtJSONPath(nil, m) }

func (c *checker) checkManifestAtJSONPath(at jsonPath, m *Manifest) {
	base, exists := c.root.lookupPath(at...)
	if !exists {
		return
	}
	c.visitArtifactKeys(base, at, func(n *jsonNode, path string) {
		c.errs.add(n.keyStart, path, "%s", unresolvedArtifactMessage(documentManifest))
	})
	mc := moduleChecker{c, at, m.Provides, m.Requires, m.Claims, m.Settings, m.Resources, m.Secrets, m.OwnSecrets}
	mc.checkAllModuleFields()
}

// checkSourcePaths rejects source paths outside the module's directory. It skips modules that list "inputs",
// since they may read other parts of the repository. The builder checks those modules, because only the
// builder knows a module's location in its repository.
func (c *checker) checkSourcePaths(m *Module) {
	if len(m.Inputs) > 0 {
		return
	}
	check := func(path string, at ...any) {
		if slices.Contains(strings.Split(path, "/"), "..") {
			c.addError(at, `must be a path inside the module: relative, and without "..", not %s; `+
				`to use other parts of the repository, list them under "inputs"`, quote(path))
		}
	}
	for name, a := range m.Artifacts {
		check(a.Path, "artifacts", name, "path")
		check(a.Dockerfile, "artifacts", name, "dockerfile")
		check(a.Context, "artifacts", name, "context")
	}
	for name, p := range m.Profiles {
		check(p.CloudInit, "profiles", name, "cloud-init")
	}
	for i, r := range m.Resources {
		check(r.CloudInit, "resources", i, "cloud-init")
		for j, f := range r.Files {
			check(f.Source, "resources", i, "files", j, "source")
		}
	}
}

// visitArtifactKeys calls visit for every key named "artifact", at any depth.
func (c *checker) visitArtifactKeys(n *jsonNode, at jsonPath, visit func(n *jsonNode, path string)) {
	var walk func(n *jsonNode, path string)
	walk = func(n *jsonNode, path string) {
		for i, child := range n.children {
			childPath := appendJSONPath(path, i)
			if n.kind == '{' {
				childPath = appendJSONPath(path, child.key)
				if child.key == "artifact" {
					visit(child, childPath)
				}
			}
			walk(child, childPath)
		}
	}
	walk(n, at.format())
}

// checkArtifacts validates the artifact definitions and the resources' references to them.
func (c *checker) checkArtifacts(m *Module) {
	for _, name := range sortedKeys(m.Artifacts) {
		if !namePattern().MatchString(name) || strings.HasSuffix(name, "-") {
			c.addKeyError(jsonPath{"artifacts", name}, "%s is not a valid artifact name: use up to 63 lower-case letters, digits and dashes, "+
				"starting with a letter and not ending with a dash", quote(name))
		}
		base := m.Artifacts[name].Base
		if base == "" {
			continue
		}
		switch baseArtifact, known := m.Artifacts[base]; {
		case !known && base == BaseScratch:
		case !known:
			c.addError(jsonPath{"artifacts", name, "base"}, "unknown artifact %s%s", quote(base), c.suggestClosestName(base, sortedKeys(m.Artifacts)))
		case slices.Contains(artifactKinds, baseArtifact.Kind) && baseArtifact.Kind != KindUpstream:
			c.addError(jsonPath{"artifacts", name, "base"}, "a bundle's base must be an upstream artifact; %s is %s", quote(base), prependIndefiniteArticle(baseArtifact.Kind))
		}
	}
	images := []string{KindImage, KindUpstream, KindBundle}
	allowedKinds := map[string][]string{TypeArchive: {KindArchive, KindBundle}, TypeContainer: images, TypeJob: images, TypeVM: diskArtifactKinds}
	for i, r := range m.Resources {
		if r.Artifact == "" {
			continue
		}
		artifact, known := m.Artifacts[r.Artifact]
		switch {
		case !known:
			c.addError(jsonPath{"resources", i, "artifact"}, "resource %s names the artifact %s, which is not under \"artifacts\"%s",
				quote(r.ID), quote(r.Artifact), c.suggestClosestName(r.Artifact, sortedKeys(m.Artifacts)))
		case slices.Contains(artifactKinds, artifact.Kind) && allowedKinds[r.Type] != nil && !slices.Contains(allowedKinds[r.Type], artifact.Kind):
			c.addError(jsonPath{"resources", i, "artifact"}, "%s requires an artifact of kind %s; %s is %s",
				prependIndefiniteArticle(r.Type), joinWithOr(allowedKinds[r.Type]), quote(r.Artifact), prependIndefiniteArticle(artifact.Kind))
		}
	}
}

func (c *checker) suggestClosestName(name string, candidates []string) string {
	if near := closestName(name, candidates); near != "" {
		return fmt.Sprintf("; did you mean %q?", near)
	}
	return ""
}

func (mc moduleChecker) checkAllModuleFields() {
	required := make(map[string]bool)
	for i, r := range mc.requires {
		if r.Extensions != nil && r.Name != "postgresql" {
			mc.addError(mc.at.child("requires", i, "extensions"), "only the provision postgresql has extensions; remove this field")
		}
		mc.checkDatabaseOptions(i, r)
		if required[r.Name] {
			mc.addError(mc.at.child("requires", i), "%s is required twice", quote(r.Name))
		}
		required[r.Name] = true
	}
	provided := make(map[string]bool)
	for i, p := range mc.provides {
		if provided[p.Name] {
			mc.addError(mc.at.child("provides", i, "name"), "%s is provided twice", quote(p.Name))
		}
		provided[p.Name] = true
	}
	mc.checkClaims()
	mc.checkSettings()
	mc.checkSecrets(required)
	for i, r := range mc.resources {
		if r.ID != "" && !namePattern().MatchString(r.ID) {
			mc.addError(mc.at.child("resources", i, "id"),
				"must be a name of up to 63 lower-case letters, digits and dashes, starting with a letter, not %s", quote(r.ID))
		}
	}
	mc.checkResources(mc.at.child("resources"), mc.resources)
	mc.checkHostSettings()
	mc.checkRoutes()
	mc.checkJobs()
	mc.checkPaths()
	mc.checkReferences(required)
}

func (mc moduleChecker) checkClaims() {
	claimed := make(map[Claim]bool)
	for i, claim := range mc.claims {
		at := mc.at.child("claims", i)
		n, _ := mc.root.lookupPath(at...)
		kinds := 0
		for _, kind := range []string{"role", "port", "device"} {
			if n.objectField(kind) != nil {
				kinds++
			}
		}
		if kinds != 1 && n.kind == '{' {
			mc.addError(at, `a claim needs exactly one of "role", "port" and "device"; this has %d of them`, kinds)
		}
		for _, field := range []string{"count", "topology"} {
			if n.objectField("device") == nil && n.objectField(field) != nil {
				mc.addKeyError(at.child(field), "applies only to a device claim")
			}
		}
		claim.Count, claim.Topology = 0, ""
		if claimed[claim] && kinds <= 1 && claim != (Claim{}) {
			mc.addError(at, "claimed twice")
		}
		claimed[claim] = true
	}
}

func (mc moduleChecker) checkSettings() {
	for _, name := range sortedKeys(mc.settings) {
		s, at := mc.settings[name], mc.at.child("settings", name)
		numeric := s.Type == "integer" || s.Type == "number"
		if s.Type != "" && !numeric && (s.Minimum != nil || s.Maximum != nil) {
			mc.addError(at, "minimum and maximum apply only to integers and numbers; this is %s", prependIndefiniteArticle(s.Type))
		}
		if s.Type != "" && s.Type != "string" && len(s.Enum) > 0 {
			mc.addError(at.child("enum"), "enum applies only to strings; this is %s", prependIndefiniteArticle(s.Type))
		}
		if s.Minimum != nil && s.Maximum != nil && *s.Minimum > *s.Maximum {
			mc.addError(at.child("maximum"), "is below the minimum")
		}
		if s.Default != nil && s.Type != "" {
			if err := s.Check(s.Default); err != nil {
				mc.addError(at.child("default"), "%s", err)
			}
		}
	}
}

func (mc moduleChecker) checkSecrets(requiredProvisions map[string]bool) {
	for _, name := range sortedKeys(mc.secrets) {
		at := mc.at.child("secrets", name)
		if !requiredProvisions[name] {
			mc.addKeyError(at, "\"requires\" does not list %s: \"secrets\" sets the credential path of a required provision; "+
				"declare other secrets under \"own-secrets\"%s",
				quote(name), mc.suggestClosestName(name, sortedKeys(requiredProvisions)))
		}
		mc.rejectTemplateReferences(at, mc.secrets[name])
	}
	for _, name := range sortedKeys(mc.ownSecrets) {
		at := mc.at.child("own-secrets", name)
		if !namePattern().MatchString(name) {
			mc.addKeyError(at, "%s is not a valid secret name: use up to 63 lower-case letters, digits and dashes, starting with a letter", quote(name))
		}
		if _, both := mc.secrets[name]; both {
			mc.addKeyError(at, `%s is also declared under "secrets"; ${secret.%s.path} would be ambiguous`, quote(name), name)
		}
		mc.rejectTemplateReferences(at, mc.ownSecrets[name].Path)
		if s := mc.ownSecrets[name]; s.Path == "" && (s.Owner != "" || s.Mode != "") {
			mc.addError(at, `"owner" and "mode" apply to a file; add a "path" or remove them`)
		}
		if mc.ownSecrets[name].Shared && mc.ownSecrets[name].KeyPair != "" {
			mc.addError(at.child("shared"), `cannot be combined with "key-pair": each node has its own key pair`)
		}
		if s := mc.ownSecrets[name]; s.Format != "" && (!s.Shared || s.Given) {
			mc.addError(at.child("format"), `applies only to a generated secret with "shared": true`)
		}
		if mc.ownSecrets[name].Given && mc.ownSecrets[name].KeyPair != "" {
			mc.addError(at.child("key-pair"), "cannot be combined with \"given\": key pairs are always generated")
		}
	}
	for i, p := range mc.provides {
		mc.rejectTemplateReferences(mc.at.child("provides", i, "grants"), p.Grants)
	}
}

func (c *checker) rejectTemplateReferences(at jsonPath, value string) {
	if strings.Contains(value, "${") {
		c.addError(at, "${…} references are allowed only in resource values")
	}
}
