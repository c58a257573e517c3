// Package environment reads this machine's proxies, package mirrors and trusted certificates.
package environment

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// Proxy returns the URL of this machine's HTTP proxy. It adds a scheme if the proxy environment variable has
// none, because the builder requires one.
func Proxy() string {
	proxy := firstNonEmptyEnv("HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy")
	if proxy != "" && !strings.Contains(proxy, "://") {
		return "http://" + proxy
	}
	return proxy
}

// MountedCertificates is this machine's CA certificate directory, which is mounted into the control plane's
// containers.
const MountedCertificates = "/etc/ssl/certs"

// CABundle returns the CA bundle file for the control plane's containers, or "" for their default. It uses
// $SSL_CERT_FILE only if that file is in [MountedCertificates], a directory that the containers can read.
func CABundle() string {
	file, _ := filepath.EvalSymlinks(os.Getenv("SSL_CERT_FILE"))
	if filepath.Dir(file) != MountedCertificates {
		return ""
	}
	return file
}

// PackageMirrors reads this machine's npm registry, pip index and GOPRIVATE, and returns them as settings for
// the builder module.
func PackageMirrors(ctx context.Context) map[string]string {
	npm := cmp.Or(firstNonEmptyEnv("npm_config_registry", "NPM_CONFIG_REGISTRY"), queryToolConfig(ctx, "npm", "config", "get", "registry"))
	if strings.TrimSuffix(npm, "/") == "https://registry.npmjs.org" {
		npm = ""
	}
	return map[string]string{
		"npm-registry": npm,
		"python-index": cmp.Or(os.Getenv("PIP_INDEX_URL"), queryToolConfig(ctx, "pip3", "config", "get", "global.index-url")),
		"go-private":   cmp.Or(os.Getenv("GOPRIVATE"), queryToolConfig(ctx, "go", "env", "GOPRIVATE")),
	}
}

// DefaultGoProxy is Go's default for GOPROXY.
const DefaultGoProxy = "https://proxy.golang.org,direct"

// GoProxy returns this machine's GOPROXY, whether set in the environment or by `go env -w`. It returns "" if
// the value is Go's default.
func GoProxy(ctx context.Context) string {
	if proxy := cmp.Or(os.Getenv("GOPROXY"), queryToolConfig(ctx, "go", "env", "GOPROXY")); proxy != DefaultGoProxy {
		return proxy
	}
	return ""
}

// SystemCABundle returns the path of this machine's CA bundle, or "" if it has none.
func SystemCABundle() string {
	const debian = "/etc/ssl/certs/ca-certificates.crt"
	if file := os.Getenv("SSL_CERT_FILE"); file != "" || !files.Exists(debian) {
		return file
	}
	return debian
}

// NoProxy returns NO_PROXY: the hostnames that this machine reaches without its HTTP proxy.
func NoProxy() string { return firstNonEmptyEnv("NO_PROXY", "no_proxy") }

// queryToolConfig runs a command that prints a configuration value, such as `go env GOPROXY`, and returns the
// value. It returns "" if the tool is missing or the value is unset.
func queryToolConfig(ctx context.Context, tool string, args ...string) string {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir = "/" // so that the tool does not read a project's configuration from the working directory
	cmd.Env = append(os.Environ(), "npm_config_logs_max=0", "npm_config_cache=/dev/null", "npm_config_update_notifier=false")
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

func firstNonEmptyEnv(names ...string) string {
	for _, name := range names {
		if value := os.Getenv(name); value != "" {
			return value
		}
	}
	return ""
}
