// Appends each line of standard input to a votesync cluster, exactly once.
//
//	seq 100 | go run client.go 127.0.0.1:5000 127.0.0.1:5001
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"
	"time"
)

const timeout = 10 * time.Second

type request struct {
	Op      string `json:"op"`
	Session string `json:"session"`
	Seq     int    `json:"seq"`
	Time    int64  `json:"time"`
	Message string `json:"message"`
}

type reply struct {
	Ok    bool   `json:"ok"`
	Retry bool   `json:"retry"`
	Error string `json:"error"`
}

type client struct {
	nodes []string
	node  int
	conn  net.Conn
}

// send sends a request to the current node and returns its reply.
func (c *client) send(req request) (reply, error) {
	var rep reply
	if c.conn == nil {
		conn, err := net.DialTimeout("tcp", c.nodes[c.node], timeout)
		if err != nil {
			return rep, err
		}
		c.conn = conn
	}
	if err := c.conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return rep, err
	}
	if err := json.NewEncoder(c.conn).Encode(req); err != nil {
		return rep, err
	}
	err := json.NewDecoder(c.conn).Decode(&rep)
	return rep, err
}

// deliver tries one node after the other until it has a final reply. The number stays
// the same, so the cluster writes the message once however often it arrives.
func (c *client) deliver(req request) reply {
	for {
		rep, err := c.send(req)
		if err == nil && !rep.Retry {
			return rep
		}
		if c.conn != nil {
			c.conn.Close()
			c.conn = nil
		}
		c.node = (c.node + 1) % len(c.nodes)
		time.Sleep(100 * time.Millisecond)
	}
}

func main() {
	c := client{nodes: os.Args[1:]}
	session := fmt.Sprint("go-", time.Now().UnixNano())
	lines := bufio.NewScanner(os.Stdin)
	for seq := 1; lines.Scan(); seq++ {
		rep := c.deliver(request{"append", session, seq, time.Now().UnixMicro(), lines.Text()})
		if !rep.Ok {
			log.Fatal(rep.Error)
		}
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}
