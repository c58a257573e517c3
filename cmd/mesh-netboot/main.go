// Command mesh-netboot runs in a shipped module. Package internal/programs/netboot has its code and design.
package main

import "github.com/mesh-control/mesh/internal/programs/netboot"

func main() { netboot.Main() }
