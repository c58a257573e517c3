package testenv

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

const (
	soakVariable = "MESH_SOAK"
	seedVariable = "MESH_SOAK_SEED"
)

// Soaking returns a function that reports whether a soak test should run another round. The test always runs
// at least minRounds rounds. Under `make soak`, it keeps running for the duration in MESH_SOAK.
func Soaking(t testing.TB, minRounds int) func(round int) bool {
	t.Helper()
	text := os.Getenv(soakVariable)
	if text == "" {
		return func(round int) bool { return round < minRounds }
	}
	length, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("%s: %v", soakVariable, err)
	}
	end := time.Now().Add(length)
	return func(round int) bool { return round < minRounds || time.Now().Before(end) }
}

// Scale returns normalValue under `make test-long` and soakValue under `make soak`, which runs the tests that
// have "Soak" in their names.
func Scale[T any](normalValue, soakValue T) T {
	if os.Getenv(soakVariable) == "" {
		return normalValue
	}
	return soakValue
}

// SoakSeed returns MESH_SOAK_SEED, or 1 if it is not set.
func SoakSeed(t testing.TB) uint64 {
	t.Helper()
	text := os.Getenv(seedVariable)
	if text == "" {
		return 1
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", seedVariable, err)
	}
	return seed
}

// Rand returns a generator seeded with [SoakSeed], and logs the seed. It is not safe for
// concurrent use.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	seed := SoakSeed(t)
	t.Logf("%s=%d", seedVariable, seed)
	return rand.New(rand.NewPCG(seed, seed))
}
