// Command mesh-redis runs in a shipped module. Package internal/programs/redis has its code and design.
package main

import "github.com/mesh-control/mesh/internal/programs/redis"

func main() { redis.Main() }
