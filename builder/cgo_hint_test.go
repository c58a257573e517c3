package builder

import "testing"

func TestCGOHintNeedsADependency(t *testing.T) {
	for output, want := range map[string]bool{
		"./main.go:7:2: undefined: nope":                                   false,
		"./main.go:7:2: undefined: zstd.Compress":                          true,
		"/go/pkg/mod/example.org/zstd@v1.5.0/ctx.go:9:2: undefined: bound": true,
		"vendor/example.org/zstd/ctx.go:9:2: undefined: bound":             true,
		"build constraints exclude all Go files in /go/pkg/mod/zstd":       true,
	} {
		if got := withoutCGO.MatchString(output); got != want {
			t.Errorf("cgo hint for %q = %t, want %t", output, got, want)
		}
	}
}
