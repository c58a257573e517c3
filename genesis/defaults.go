package genesis

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// initialSettings returns a module's settings in a new mesh. Unlike [Installer.machineSettings], a restore
// does not apply them again, because the operator may have changed them.
func (in *Installer) initialSettings(ctx context.Context, module string) map[string]string {
	settings := map[string]string{
		"http-proxy": machineProxy(),
		"no-proxy":   firstEnv("NO_PROXY", "no_proxy"),
		"ca-bundle":  caBundle(),
	}
	if module == builderModule {
		settings["network"] = "on"
		maps.Copy(settings, packageMirrors(ctx))
		for language, image := range in.toolchains {
			settings["toolchain-"+language] = image
		}
	}
	for _, name := range []string{"http-proxy", "npm-registry", "python-index"} {
		settings[name] = in.urlForSetting(module, name, settings[name])
	}
	maps.DeleteFunc(settings, func(_, value string) bool { return value == "" })
	maps.Copy(settings, in.machineSettings()[module])
	return settings
}

// urlCredentials matches user information in a URL or a GOPROXY list. A user name alone is often a token.
var urlCredentials = regexp.MustCompile(`(^|://|[,|])[^/]*@`)

// urlForSetting returns the machine's URL for a setting. If it contains credentials, urlForSetting prints how
// to set it and returns "", because settings are not secret.
func (in *Installer) urlForSetting(module, setting, url string) string {
	if !urlCredentials.MatchString(url) {
		return url
	}
	fmt.Fprintf(in.Out, "      warning: this machine's %[1]s URL contains credentials and is not copied to the %[2]s.\n"+
		"      Plans and mesh export show settings. To set it anyway:\n"+
		"        mesh assign %[2]s --node %[3]s --set %[1]s=URL && mesh push %[3]s\n", setting, module, in.Node)
	return ""
}

// machineProxy returns this machine's proxy as a URL. The variables may omit the scheme; the builder may not.
func machineProxy() string {
	proxy := firstEnv("HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy")
	if proxy != "" && !strings.Contains(proxy, "://") {
		return "http://" + proxy
	}
	return proxy
}

// mountedCertificates is the directory of the machine that the control plane's containers can read.
const mountedCertificates = "/etc/ssl/certs"

// caBundle returns SSL_CERT_FILE if the containers can read it, or "" for the modules' default.
func caBundle() string {
	file, _ := filepath.EvalSymlinks(os.Getenv("SSL_CERT_FILE"))
	if filepath.Dir(file) != mountedCertificates {
		return ""
	}
	return file
}

// checkCABundle warns about certificates that the installer trusts and the mesh will not.
func checkCABundle() []Check {
	file := os.Getenv("SSL_CERT_FILE")
	if file == "" || caBundle() != "" {
		return nil
	}
	return []Check{{
		Name: "ca-bundle", Level: Warn, Message: "SSL_CERT_FILE (" + file + ") is not in " + mountedCertificates + ", so the mesh will not use it",
		Fix: "copy the CA to /usr/local/share/ca-certificates/NAME.crt and run update-ca-certificates",
	}}
}

// packageMirrors returns the builder's settings for the mirrors that this machine's package managers use.
func packageMirrors(ctx context.Context) map[string]string {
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

const defaultGoProxy = "https://proxy.golang.org,direct"

// machineGoProxy returns this machine's GOPROXY, also one set by go env -w, or "" if it is Go's default.
func machineGoProxy(ctx context.Context) string {
	if proxy := cmp.Or(os.Getenv("GOPROXY"), toolSetting(ctx, "go", "env", "GOPROXY")); proxy != defaultGoProxy {
		return proxy
	}
	return ""
}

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
