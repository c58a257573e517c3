package schema

import (
	"fmt"
	"strings"
)

func (c *checker) checkDeclaration(d *Declaration) {
	c.visitArtifactKeys(c.root, nil, func(n *jsonNode, path string) {
		c.errs.add(n.keyStart, path, "%s", unresolvedArtifactMessage(documentDeclaration))
	})
	at := jsonPath{"resources"}
	var owned []OwnedPath
	var locations []jsonPath
	for i, r := range d.Resources {
		if r.ID != "" && !strings.Contains(r.ID, "/") {
			c.addError(at.child(i, "id"), `must be "<module>/<id>" in a declaration, not %s`, quote(r.ID))
		}
		switch r.Type {
		case TypeFile:
			if (r.Content == nil) == (r.Sealed == nil) {
				c.addError(at.child(i), `file %s needs exactly one of "content" and "sealed"`, quote(r.ID))
			}
			fallthrough
		case TypeDirectory, TypeArchive:
			if r.Path != "" && !strings.HasPrefix(r.Path, "/") {
				c.addError(at.child(i, "path"), "must be an absolute path, not %s", quote(r.Path))
				continue
			}
			owned = append(owned, OwnedPath{strings.ReplaceAll(r.Path, "${", "$ {"), r.Type, fmt.Sprintf("%s %q", r.Type, truncate(r.ID))})
			locations = append(locations, at.child(i, "path"))
		}
	}
	c.checkResources(at, d.Resources)
	c.checkPathConflicts(owned, locations)
	c.checkMounts(at, d.Resources, owned)
}

func (c *checker) checkBuildResult(r *Result) {
	switch r.Outcome {
	case OutcomeBuilt:
		if r.Manifest == nil || r.Digest == "" {
			c.addError(jsonPath{"outcome"}, `outcome built requires a "manifest" and a "digest"`)
		}
	case OutcomeFailed, OutcomeRefused:
		if r.Error == nil {
			c.addError(jsonPath{"outcome"}, `%s builds must include an "error"`, r.Outcome)
		}
		fallthrough
	case OutcomeCancelled:
		if r.Manifest != nil {
			c.addKeyError(jsonPath{"manifest"}, "a %s build must not have a manifest", r.Outcome)
		}
	}
	if r.Manifest != nil {
		c.checkManifestAtJSONPath(jsonPath{"manifest"}, r.Manifest)
	}
}
