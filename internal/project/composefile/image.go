package composefile

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"

	"github.com/mesh-control/mesh/schema"
)

// importImage adds the artifact that a service runs, and returns its name.
func (c *converter) importImage(s types.ServiceConfig) string {
	s = c.serviceThatBuildsImage(s)
	where, name := "services."+s.Name, c.serviceResourceID(s.Name)
	artifact := schema.Artifact{Kind: schema.KindUpstream, Reference: qualifyImageReference(s.Image)}
	if s.Build != nil {
		artifact = c.convertBuildSectionToArtifact(where+".build", name, s.Build)
	} else if strings.HasSuffix(artifact.Reference, ":latest") && !strings.HasSuffix(s.Image, ":latest") {
		c.addWarning(where+".image", "%s has no tag, so it means :latest, and an update can cross major versions; prefer a version", s.Image)
	}
	if s.Platform != "" && len(artifact.Platforms) == 0 {
		artifact.Platforms = []string{canonicalPlatformName(s.Platform)}
	}
	artifact.Update = c.updatePolicy
	if own, set := s.Extensions["x-mesh-update"]; set {
		artifact.Update = schema.UpdatePolicy(fmt.Sprint(own)) // validated with the module
	}
	c.module.Artifacts[name] = artifact
	return name
}

// serviceThatBuildsImage returns the Compose service that builds the image of s, or s itself if no other
// service does. A service may use another service's image by name, and such an image cannot be pulled from a
// registry.
func (c *converter) serviceThatBuildsImage(s types.ServiceConfig) types.ServiceConfig {
	if s.Build != nil {
		return s
	}
	for name, other := range sortedByKey(c.AllServices()) {
		if other.Build == nil {
			continue
		}
		tags := append([]string{cmp.Or(other.Image, c.Name+"-"+name)}, other.Build.Tags...)
		if slices.Contains(mapStrings(tags, qualifyImageReference), qualifyImageReference(s.Image)) {
			return other
		}
	}
	return s
}

// qualifyImageReference adds the default registry and tag to an image reference.
func qualifyImageReference(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image // module validation reports the invalid reference later
	}
	return reference.TagNameOnly(named).String()
}

// canonicalPlatformName converts a platform alias that Docker accepts, such as x86_64, to its canonical form,
// linux/amd64.
func canonicalPlatformName(name string) string {
	if !strings.Contains(name, "/") {
		name = "linux/" + name
	}
	return strings.NewReplacer("x86_64", "amd64", "x86-64", "amd64", "aarch64", "arm64", "arm64/v8", "arm64").Replace(strings.ToLower(name))
}

func (c *converter) convertBuildSectionToArtifact(keyPath, artifactName string, b *types.BuildConfig) schema.Artifact {
	a := schema.Artifact{Kind: schema.KindImage, Target: b.Target, Platforms: mapStrings(b.Platforms, canonicalPlatformName), Args: b.Args.ToMapping()}
	var inside bool
	if a.Context, inside = c.moduleRelativePath(b.Context); !inside {
		if c.source != nil && isWithinDir(b.Context, mountPoint) {
			c.addError(keyPath+".context", "%v", outsideError(b.Context))
			return a
		}
		c.addError(keyPath+".context", "%s is outside the repository, so the service would be missing; add it as a submodule, or use an image", b.Context)
		return a
	}
	if b.DockerfileInline != "" && c.source != nil {
		c.addError(keyPath+".dockerfile_inline", `not supported; move the text into a file, and name it with "dockerfile"`)
	} else if b.DockerfileInline != "" {
		a.Dockerfile = artifactName + ".Dockerfile"
		c.generated[a.Dockerfile] = b.DockerfileInline
		c.addWarning(keyPath+".dockerfile_inline", "becomes the file %s; commit it with module.json", a.Dockerfile)
	} else if a.Dockerfile, inside = c.moduleRelativePath(absolutePath(b.Context, b.Dockerfile)); !inside {
		c.addError(keyPath+".dockerfile", "%s is outside the repository, so the service would be missing; move it inside", b.Dockerfile)
	}
	if b.Network == schema.NetworkNone {
		a.Network = b.Network
	} else if b.Network != "" && b.Network != schema.NetworkDefault {
		c.addWarning(keyPath+".network", "%s is not imported: build steps use the builder's isolated network", b.Network)
	}
	for _, secret := range b.Secrets {
		id := path.Base(cmp.Or(secret.Target, secret.Source))
		a.Secrets = appendUnique(a.Secrets, id)
		c.addWarning(keyPath+".secrets", "set the build secret before building: mesh repo secret set URL %s", shellQuote(id))
	}
	return a
}
