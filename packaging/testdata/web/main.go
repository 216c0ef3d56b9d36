// SPDX-License-Identifier: Apache-2.0

// Command web stands for the application of compose.yaml: it waits, or
// sends one line to where REDIS_URL says and prints what is answered.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/url"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if len(os.Args) == 1 {
		stop := make(chan os.Signal, 1)
		signal.Notify(stop, syscall.SIGTERM)
		<-stop
		return
	}
	server, err := url.Parse(os.Getenv("REDIS_URL"))
	if err != nil {
		log.Fatal(err)
	}
	c, err := net.Dial("tcp", server.Host)
	if err != nil {
		log.Fatal(err)
	}
	password, _ := server.User.Password()
	fmt.Fprintf(c, "AUTH %s\r\n%s\r\nQUIT\r\n", password, os.Args[1])
	io.Copy(os.Stdout, c)
}
