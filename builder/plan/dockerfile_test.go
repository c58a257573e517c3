package plan_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
)

func TestDockerfileReferences(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"ARG A=x\nARG B=${A}y\nFROM ${B%y}:${TAG:-1}":                          "x:1",
		"ARG GIVEN=default\nFROM a:$GIVEN-$TARGETARCH":                         "a:given-arm64",
		"FROM a AS One\nFROM unused\nFROM one\nCOPY --from=b:2 / /":            "a b:2",
		"FROM a\nFROM scratch\nCOPY --from=0 / /\nRUN --mount=from=c,dst=/c :": "a c",
		"FROM a\nRUN <<END\nFROM b\nEND\n":                                     "a",
		"\uFEFF# escape=`\r\nFROM `\r\n a\r\n":                                 "a",
	} {
		file, err := plan.ParseDockerfile([]byte(text), map[string]string{"GIVEN": "given"}, "linux/arm64")
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if got := strings.Join(file.References(), " "); got != want {
			t.Errorf("%q: references = %q, want %q", text, got, want)
		}
	}
}

func TestExposedPorts(t *testing.T) {
	t.Parallel()
	got, err := plan.ExposedPorts([]byte("FROM a AS base\nENV PORT=80\nEXPOSE 53/UDP\nFROM a\nEXPOSE 1\nFROM base\nEXPOSE $PORT 80 ${ADMIN:-81} $UNKNOWN"))
	if want := []string{"53/udp", "80/tcp", "81/tcp"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("ports = %q, %v; want %q", got, err, want)
	}
}

func FuzzParseDockerfile(f *testing.F) {
	f.Add("ARG A=a\nFROM $A AS b\nENV C=${D:-e}\nEXPOSE 80\nFROM b\nCOPY --from=0 a b\nRUN --mount=type=secret,id=a <<E\nx\nE\nADD http://a/b /")
	f.Fuzz(func(t *testing.T, text string) {
		var known *fault.Error
		if _, err := plan.ParseDockerfile([]byte(text), nil, ""); err != nil && !errors.As(err, &known) {
			t.Errorf("error without a reason: %v", err)
		}
	})
}
