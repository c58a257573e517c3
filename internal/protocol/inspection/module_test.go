package inspection

import (
	"strings"
	"testing"
)

func TestEveryDirectoryNameGivesAModuleName(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"My Site": "my-site", "2048": "app-2048", "3d_viewer": "app-3d-viewer", ".hidden": "hidden", "商店": "app",
		"Café": "cafe", "Über-app": "uber-app", "U\u0308ber": "uber", "Straße": "strasse", "Łódź": "lodz", "Ærø": "aero", "İzmir": "izmir",
		strings.Repeat("abc-", 20): strings.Repeat("abc-", 9) + "abc",
	} {
		if got := ModuleName(name); got != want {
			t.Errorf("ModuleName(%q) = %q, want %q", name, got, want)
		}
	}
}
