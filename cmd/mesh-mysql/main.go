// Command mesh-mysql runs in a shipped module. Package internal/programs/mysql has its code and design.
package main

import "github.com/mesh-control/mesh/internal/programs/mysql"

func main() { mysql.Main() }
