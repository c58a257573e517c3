package testenv

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"testing"

	"filippo.io/age"
)

var majorVersionSuffix = regexp.MustCompile(`/v\d+$`)

// RequireGoProgram puts a program in PATH, and returns its path. If there is none, it builds the package, once for each user.
func RequireGoProgram(t testing.TB, pkg, version string) string {
	t.Helper()
	SkipShort(t)
	name := path.Base(majorVersionSuffix.ReplaceAllString(pkg, ""))
	cache, err := os.UserCacheDir()
	must(t, err)
	dir := filepath.Join(cache, "mesh", name+"-"+version)
	t.Setenv("PATH", os.Getenv("PATH")+string(os.PathListSeparator)+dir)
	if program, err := exec.LookPath(name); err == nil {
		return program
	}
	install := exec.CommandContext(t.Context(), "go", "install", pkg+"@"+version)
	install.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0")
	must(t, runCommand(install))
	return filepath.Join(dir, name)
}

// RequireSOPS puts sops in PATH, and returns its path.
func RequireSOPS(t testing.TB) string {
	t.Helper()
	return RequireGoProgram(t, "github.com/getsops/sops/v3/cmd/sops", "v3.13.3")
}

// RequireOAuth2Proxy puts the version of oauth2-proxy that a page of the manual names in PATH, and returns its path.
func RequireOAuth2Proxy(t testing.TB, page string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	must(t, err)
	image := regexp.MustCompile(`oauth2-proxy:(v[\d.]+)`).FindSubmatch(text)
	if image == nil {
		t.Fatalf("%s names no image of oauth2-proxy", page)
	}
	return RequireGoProgram(t, "github.com/oauth2-proxy/oauth2-proxy/v7", string(image[1]))
}

// UseNewAgeKey gives sops a new key, in place of any earlier one.
func UseNewAgeKey(t *testing.T) {
	t.Helper()
	key, err := age.GenerateHybridIdentity()
	must(t, err)
	t.Setenv("SOPS_AGE_KEY", key.String())
	t.Setenv("SOPS_AGE_RECIPIENTS", key.Recipient().String())
}
