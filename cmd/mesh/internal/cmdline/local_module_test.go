package cmdline

import (
	"os"
	"testing"
)

func TestFindLocalModuleReadsFilesAsWindowsSavesThem(t *testing.T) {
	for name, text := range map[string]string{
		"byte order mark": "\ufeff{\"name\": \"a\"}\r\n",
		"UTF-16":          "\xff\xfe{\x00\"\x00n\x00a\x00m\x00e\x00\"\x00:\x00\"\x00a\x00\"\x00}\x00",
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := os.WriteFile("module.json", []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			if found, err := FindLocalModule(); err != nil || found.Name != "a" {
				t.Errorf("FindLocalModule = %+v, %v; want the module a", found, err)
			}
		})
	}
}
