package builder

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/internal/input"
)

// Network configures network access for build steps. The settings are never stored in the built image.
type Network struct {
	Enabled   bool
	Proxy     string            // URL of a proxy for HTTP and HTTPS
	NoProxy   string            // comma-separated host names that bypass the proxy
	CABundle  string            // PEM file that replaces the CAs trusted by build steps; "" keeps the image's
	Mirrors   map[string]string // package registry URLs, by language
	GoPrivate string            // value of GOPRIVATE: Go modules to fetch without the proxy
}

// Paths of the configuration files mounted into RUN steps. /dev is a tmpfs, so mount points there leave no
// trace in a layer.
const (
	stepCABundle    = "/dev/mesh/ca-bundle.crt"
	stepAptConfig   = "/dev/mesh/apt.conf"
	stepCargoConfig = "/.cargo/config.toml" // cargo's mirror can be set only in a file; cargo finds this one by searching parent directories up to /
)

// maxCABundle is the maximum size of the CA bundle. It equals BuildKit's size limit for secrets, because
// build steps receive the bundle as a secret.
const maxCABundle = 500 << 10

// canGiveStepsNetworkAccess reports whether this builder can run steps with network access.
func (r *buildRun) canGiveStepsNetworkAccess(context.Context) bool {
	return r.builder.BuildKit != "" && r.builder.Network.Enabled
}

// toBuildKitNetwork converts the proxy, mirror and CA settings to the environment variables and files that
// common build tools read.
func (n Network) toBuildKitNetwork() (*buildkit.Network, error) {
	settings := &buildkit.Network{Env: map[string]string{}, Files: map[string][]byte{}}
	set := func(value string, names ...string) {
		for _, name := range names {
			if value != "" {
				settings.Env[name] = value
			}
		}
	}
	set(n.Proxy, "HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy")
	set(n.NoProxy, "NO_PROXY", "no_proxy")
	set(n.GoPrivate, "GOPRIVATE")
	set(n.Mirrors[compile.Go], "GOPROXY")
	set(strings.TrimSuffix(n.Mirrors[compile.Node], "/"), "npm_config_registry", "pnpm_config_registry", "YARN_NPM_REGISTRY_SERVER", "COREPACK_NPM_REGISTRY")
	set(n.Mirrors[compile.Python], "PIP_INDEX_URL", "UV_DEFAULT_INDEX")
	// pip and Yarn refuse a plain HTTP mirror unless its host name is explicitly allowed.
	set(plainHTTPHost(n.Mirrors[compile.Python]), "PIP_TRUSTED_HOST")
	set(plainHTTPHost(n.Mirrors[compile.Node]), "YARN_UNSAFE_HTTP_WHITELIST")
	if mirror := n.Mirrors[compile.Rust]; mirror != "" {
		settings.Files[stepCargoConfig] = fmt.Appendf(nil, "[source.crates-io]\nreplace-with = \"mesh\"\n[source.mesh]\nregistry = %q\n", mirror)
	}
	if n.CABundle == "" {
		return settings, nil
	}
	bundle, err := input.ReadFile(n.CABundle, maxCABundle)
	if err != nil {
		return nil, fault.Failed(ReasonImage, `correct the builder's "ca-bundle" setting`, "read the CA bundle: %w", err)
	}
	settings.Files[stepCABundle] = bundle
	settings.Files[stepAptConfig] = fmt.Appendf(nil, "Acquire::https::CaInfo %q;\n", stepCABundle)
	set(stepCABundle, "SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "PIP_CERT", "CARGO_HTTP_CAINFO")
	set(stepAptConfig, "APT_CONFIG")
	return settings, nil
}

// plainHTTPHost returns the host name of an http:// URL, or "" for any other address.
func plainHTTPHost(address string) string {
	if parsed, err := url.Parse(address); err == nil && parsed.Scheme == "http" {
		return parsed.Hostname()
	}
	return ""
}

// passwordsInURLs returns the passwords in the proxy's and mirrors' URLs.
func (n Network) passwordsInURLs() (all []string) {
	for _, address := range append(slices.Collect(maps.Values(n.Mirrors)), n.Proxy) {
		if parsed, err := url.Parse(address); err == nil {
			if password, ok := parsed.User.Password(); ok {
				all = append(all, password)
			}
		}
	}
	return all
}
