// A member with memberlist's defaults for a LAN. Prints "up NAME" and "failed NAME".
//
// Arguments: NAME PORT SEED
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"strconv"

	"github.com/hashicorp/memberlist"
)

type printer struct{}

func (printer) NotifyJoin(node *memberlist.Node)  { fmt.Println("up", node.Name) }
func (printer) NotifyLeave(node *memberlist.Node) { fmt.Println("failed", node.Name) }
func (printer) NotifyUpdate(*memberlist.Node)     {}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	config := memberlist.DefaultLANConfig()
	config.Name = os.Args[1]
	config.BindAddr = "127.0.0.1"
	config.BindPort = must(strconv.Atoi(os.Args[2]))
	config.Events = printer{}
	config.LogOutput = io.Discard
	must(must(memberlist.Create(config)).Join(os.Args[3:]))
	select {}
}
