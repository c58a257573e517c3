package subpath

import "testing"

func TestWithin(t *testing.T) {
	for name, c := range map[string]struct {
		within    func(name, dir string) bool
		name, dir string
		want      bool
	}{
		"itself":               {Within, "/app", "/app", true},
		"child":                {Within, "/app/a", "/app", true},
		"final slash":          {Within, "/app", "/app/", true},
		"root":                 {Within, "/app", "/", true},
		"longer name":          {Within, "/apple", "/app", false},
		"parent":               {Within, "/", "/app", false},
		"empty root":           {WithinRelative, "a/b", "", true},
		"name with dots":       {WithinRelative, "..a", ".", true},
		"outside the root":     {WithinRelative, "../a", "", false},
		"leading dot":          {WithinRelative, "a/b", "./a", true},
		"longer relative name": {WithinRelative, "ab", "a", false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.within(c.name, c.dir); got != c.want {
				t.Errorf("%q within %q = %t, want %t", c.name, c.dir, got, c.want)
			}
		})
	}
}
