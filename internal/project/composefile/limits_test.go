package composefile

import (
	"fmt"
	"os"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestManualStatesTheLimitThatSharedVariablesReach(t *testing.T) {
	t.Parallel()
	text := "x-env: &env\n" + numbered(150, "  SHARED_VARIABLE_%[1]d: a shared value %[2]d\n") +
		"services:\n" + numbered(50, "  s%[1]d: {image: 'a:%[2]d', environment: *env}\n")
	_, err := expandShop(t, tree{"compose.yaml": text}, "", "")
	limit := fmt.Sprintf("%d KiB", schema.MaxModuleBytes>>10)
	assertContains(t, fmt.Sprint(err), "the containers exceed the "+limit)
	manual, err := os.ReadFile("../../../docs/reference/compose.md")
	must(t, err)
	assertContains(t, string(manual), limit+" for the resulting module")
}
