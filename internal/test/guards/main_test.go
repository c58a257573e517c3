// Package guards checks rules that span the repository: imports, table ownership, documentation, examples and scripts.
package guards

import (
	"log"
	"os"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// The tests name files from the repository's root.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		log.Fatal(err)
	}
	testenv.Run(m)
}
