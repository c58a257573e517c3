//go:build linux

// Command mesh-vm runs in a shipped module. Package internal/programs/vm has its code and design.
package main

import "github.com/mesh-control/mesh/internal/programs/vm"

func main() { vm.Main() }
