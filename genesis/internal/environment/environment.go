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

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
)

// Proxy returns this machine's proxy as a URL. The variables may omit the scheme; the builder may not.
func Proxy() string {
	proxy := firstEnv("HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy")
	if proxy != "" && !strings.Contains(proxy, "://") {
		return "http://" + proxy
	}
	return proxy
}

// MountedCertificates is the directory of the machine that the control plane's containers can read.
const MountedCertificates = "/etc/ssl/certs"

// CABundle returns SSL_CERT_FILE if the containers can read it, or "" for the modules' default.
func CABundle() string {
	file, _ := filepath.EvalSymlinks(os.Getenv("SSL_CERT_FILE"))
	if filepath.Dir(file) != MountedCertificates {
		return ""
	}
	return file
}

// PackageMirrors returns the builder's settings for the mirrors that this machine's package managers use.
func PackageMirrors(ctx context.Context) map[string]string {
	npm := cmp.Or(firstEnv("npm_config_registry", "NPM_CONFIG_REGISTRY"), toolSetting(ctx, "npm", "config", "get", "registry"))
	if strings.TrimSuffix(npm, "/") == "https://registry.npmjs.org" {
		npm = ""
	}
	return map[string]string{
		"npm-registry": npm,
		"python-index": cmp.Or(os.Getenv("PIP_INDEX_URL"), toolSetting(ctx, "pip3", "config", "get", "global.index-url")),
		"go-private":   cmp.Or(os.Getenv("GOPRIVATE"), toolSetting(ctx, "go", "env", "GOPRIVATE")),
	}
}

// DefaultGoProxy is Go's default for GOPROXY.
const DefaultGoProxy = "https://proxy.golang.org,direct"

// GoProxy returns this machine's GOPROXY, also one set by go env -w, or "" if it is Go's default.
func GoProxy(ctx context.Context) string {
	if proxy := cmp.Or(os.Getenv("GOPROXY"), toolSetting(ctx, "go", "env", "GOPROXY")); proxy != DefaultGoProxy {
		return proxy
	}
	return ""
}

// SystemCABundle returns the path of this machine's CA bundle, or "" if it has none.
func SystemCABundle() string {
	const debian = "/etc/ssl/certs/ca-certificates.crt"
	if file := os.Getenv("SSL_CERT_FILE"); file != "" || !fsutil.Exists(debian) {
		return file
	}
	return debian
}

// NoProxy returns the hosts that this machine reaches without its proxy.
func NoProxy() string { return firstEnv("NO_PROXY", "no_proxy") }

// toolSetting returns what a command prints, or "" if the tool is missing or has no such setting.
func toolSetting(ctx context.Context, tool string, args ...string) string {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir = "/" // away from any project's configuration
	cmd.Env = append(os.Environ(), "npm_config_logs_max=0", "npm_config_cache=/dev/null", "npm_config_update_notifier=false")
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

func firstEnv(names ...string) string {
	for _, name := range names {
		if value := os.Getenv(name); value != "" {
			return value
		}
	}
	return ""
}
