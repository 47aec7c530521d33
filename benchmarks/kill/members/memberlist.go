// A member with memberlist's defaults for a LAN. Prints "up", "updated" or "failed", a name, and the Unix time in
// microseconds. A member that leaves is printed as failed, because memberlist has one callback for both.
//
// Arguments: NAME PORT SEED
// Commands on standard input: "join ADDRESS", "tag VALUE" and "leave"
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// The longest time that a command may take.
const deadline = 10 * time.Second

func report(status string, node *memberlist.Node) {
	fmt.Println(status, node.Name, time.Now().UnixMicro())
}

type printer struct{}

func (printer) NotifyJoin(node *memberlist.Node)   { report("up", node) }
func (printer) NotifyLeave(node *memberlist.Node)  { report("failed", node) }
func (printer) NotifyUpdate(node *memberlist.Node) { report("updated", node) }

type metadata struct{ value string }

func (meta *metadata) NodeMeta(int) []byte        { return []byte(meta.value) }
func (*metadata) NotifyMsg([]byte)                {}
func (*metadata) GetBroadcasts(int, int) [][]byte { return nil }
func (*metadata) LocalState(bool) []byte          { return nil }
func (*metadata) MergeRemoteState([]byte, bool)   {}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	config := memberlist.DefaultLANConfig()
	config.Name = os.Args[1]
	config.BindAddr = "127.0.0.1"
	config.BindPort = must(strconv.Atoi(os.Args[2]))
	config.Events = printer{}
	config.LogOutput = io.Discard
	meta := &metadata{}
	config.Delegate = meta
	list := must(memberlist.Create(config))
	must(list.Join(os.Args[3:]))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		switch command, argument, _ := strings.Cut(lines.Text(), " "); command {
		case "join":
			must(list.Join([]string{argument}))
		case "tag":
			meta.value = argument
			check(list.UpdateNode(deadline))
		case "leave":
			check(list.Leave(deadline))
		default:
			log.Fatal("unknown command: ", command)
		}
	}
}
