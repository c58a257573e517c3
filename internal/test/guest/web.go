package guest

import (
	_ "embed"
	"path/filepath"
	"testing"
)

//go:embed web.sh
var webScript string

// WebBase returns a gzipped tar file that replaces the official images of PHP with Apache, Composer, Hugo and nginx.
func WebBase(t testing.TB) string {
	t.Helper()
	return filepath.Join(buildCached(t, "web", webScript), "debian.tar.gz")
}
