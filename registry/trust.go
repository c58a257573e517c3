package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// ErrUntrusted means that an image does not satisfy [UpstreamOptions.Trust].
var ErrUntrusted = errors.New("the image is not trusted")

// TrustRules maps a prefix from [ParseTrustPrefix] to the PEM keys of which one must have signed the images below it.
type TrustRules map[string][]string

// ParseTrustPrefix returns the canonical form of HOST[/PATH].
func ParseTrustPrefix(text string) (string, error) {
	host, path, hasPath := strings.Cut(strings.TrimSuffix(text, "/"), "/")
	if _, err := ParseHost(host); err != nil || !hostAndPort.MatchString(strings.ToLower(host)) || (hasPath && !IsRepository(path)) {
		return "", errors.New("a prefix is HOST[/PATH], such as ghcr.io/acme or docker.io/library/postgres, without a scheme, tag or *")
	}
	if host = canonicalHost(host); host == schema.RegistryName || host == LocalHost {
		return "", fmt.Errorf("%s stores no cosign signatures; name an external registry", host)
	}
	return strings.TrimSuffix(host+"/"+path, "/"), nil
}

// hostAndPort also accepts HOST_PORT, which names the same imported images as HOST:PORT.
var hostAndPort = regexp.MustCompile(`^([\w.-]+?|\[[\da-f:.]+\])\.?(?:[:_]0*(\d*))?$`)

// canonicalHost returns the same name for the different spellings of a registry's host.
func canonicalHost(text string) string {
	match := hostAndPort.FindStringSubmatch(strings.ToLower(text))
	if match == nil {
		return text
	}
	switch host, port := match[1], match[2]; {
	case port != "" && port != "443" && port != "80":
		return host + ":" + port
	case strings.HasSuffix(host, ".docker.io") || host == "registry.hub.docker.com":
		return "docker.io"
	default:
		return host
	}
}

// canonicalName is like canonicalHost for HOST[/PATH].
func canonicalName(name string) string {
	host, path, _ := strings.Cut(name, "/")
	if host = canonicalHost(host); host == "docker.io" && path != "" && !strings.Contains(path, "/") {
		path = "library/" + path
	}
	return strings.TrimSuffix(host+"/"+path, "/")
}

// PrefixFor returns the longest prefix that covers an image reference, or "". An image that is named by its place in a
// mirror has the rule of its origin, unless it has its own.
func (rules TrustRules) PrefixFor(reference string, mirrors map[string]string) string {
	r, err := parseReferenceDefaultingToLatest(reference)
	if err != nil {
		return ""
	}
	return rules.prefixFor(r, mirrors)
}

func (rules TrustRules) prefixFor(r Reference, mirrors map[string]string) string {
	name := canonicalName(r.Host + "/" + r.Path)
	prefix := rules.longestPrefix(name)
	for _, origin := range slices.Sorted(maps.Keys(mirrors)) {
		if path, found := strings.CutPrefix(name, canonicalName(mirrors[origin])+"/"); found && prefix == "" {
			prefix = rules.longestPrefix(canonicalName(origin + "/" + path))
		}
	}
	return prefix
}

func (rules TrustRules) longestPrefix(name string) string {
	candidates := []string{name}
	if official, found := strings.CutPrefix(name, "docker.io/library/"); found {
		candidates = append(candidates, "docker.io/"+official)
	}
	for i := len(name) - 1; i > 0; i-- {
		if name[i] == '/' {
			candidates = append(candidates, name[:i])
		}
	}
	for _, prefix := range candidates {
		if _, found := rules[prefix]; found {
			return prefix
		}
	}
	return ""
}

// isCopyOfExternalImage reports whether r names the mesh's own copy of an image, which hides the image's origin.
func (r Reference) isCopyOfExternalImage() bool {
	isCopy := r.Path == UpstreamRepository || strings.HasPrefix(r.Path, ToolchainRepositoryPrefix) || strings.HasPrefix(r.Path, carriedPrefix)
	return r.Host == schema.RegistryName && isCopy
}

// isRestricted reports whether the trust rules could refuse an image.
func (s *upstreamSession) isRestricted(r Reference) bool {
	return len(s.Trust) > 0 && (!IsRepository(r.Path) || r.isCopyOfExternalImage() || s.Trust.prefixFor(r, s.Access.Mirrors) != "")
}

// allowCopy lets the rest of a build refer to the stored copy of an image that has passed the trust rules.
func allowCopy(ctx context.Context, digest string) {
	upstreamSessionFromContext(ctx).allowedCopies.Store(digest, true)
}

// findTrustedImage is findImage for a name that a project or an operator has chosen. It applies the trust rules to the image
// that was found, whether that came from its registry, a mirror, the cache or an import.
func (c *Client) findTrustedImage(ctx context.Context, r Reference) (imageReader, rawManifest, error) {
	session := upstreamSessionFromContext(ctx)
	_, allowed := session.allowedCopies.Load(r.Digest)
	switch {
	case !session.isRestricted(r), r.isCopyOfExternalImage() && allowed:
		return c.findImage(ctx, r)
	case !IsRepository(r.Path), r.isCopyOfExternalImage():
		return nil, rawManifest{}, fmt.Errorf("%w: in a mesh with trust rules, use its original name", ErrUntrusted)
	}
	from, root, err := c.findImage(ctx, r)
	if err == nil {
		err = c.requireSignature(ctx, r, root)
	}
	if err != nil {
		return nil, rawManifest{}, err
	}
	return from, root, nil
}

// CheckTrust applies the trust rules to the digest that an earlier build found for reference.
func (c *Client) CheckTrust(ctx context.Context, reference, digest string) error {
	r, err := parseReferenceDefaultingToLatest(reference)
	if err == nil && upstreamSessionFromContext(ctx).isRestricted(r) {
		r.Digest = digest
		_, _, err = c.findTrustedImage(ctx, r)
	}
	return err
}
