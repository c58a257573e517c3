package manual

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/schema"
)

func TestSettingsReference(t *testing.T) {
	files, err := filepath.Glob("../../../modules/*/module.json")
	if err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	for _, file := range files {
		module, err := schema.ParseModule(file, []byte(golden.Read(t, file)))
		if err != nil {
			t.Fatal(err)
		}
		if len(module.Settings) == 0 {
			continue
		}
		fmt.Fprintf(&page, "\n## %s\n\n%s.\n%s", module.Name, module.Description, golden.Header("Setting", "Type", "Default", "Description"))
		for _, name := range slices.Sorted(maps.Keys(module.Settings)) {
			setting := module.Settings[name]
			if setting.Description == "" {
				t.Errorf("%s: setting %s has no description", file, name)
			}
			page.WriteString(golden.Row("`"+name+"`", settingType(setting), "`"+string(setting.Default)+"`", setting.Description))
		}
	}
	golden.CheckPage(t, "../../../docs/reference/settings.md", page.String())
}

func settingType(setting schema.Setting) string {
	if len(setting.Enum) > 0 {
		return "`" + strings.Join(setting.Enum, "` or `") + "`"
	}
	text := setting.Type
	if setting.Minimum != nil {
		text += " from " + strconv.FormatFloat(*setting.Minimum, 'f', -1, 64)
	}
	if setting.Maximum != nil {
		text += " up to " + strconv.FormatFloat(*setting.Maximum, 'f', -1, 64)
	}
	return text
}
