// SPDX-License-Identifier: Apache-2.0
//
// One of the five web applications that sessions_test.go knows.
//
//   node app.mjs HOST PORT       with sessions.mjs of docs/reference/frameworks.md beside it
import express from 'express'
import sessions from './sessions.mjs'

const app = express()
app.get('/', (_, res) => res.send('ready'))
app.use(sessions)

app.get('/login', (req, res, next) => {
  req.session.regenerate((err) => {
    if (err) return next(err)
    req.session.user = req.query.user
    req.session.count = 0
    res.send('hello ' + req.query.user)
  })
})

app.get('/count', (req, res) => {
  if (!req.session.user) return res.sendStatus(401)
  req.session.count++
  res.send(`${req.session.user} ${req.session.count}`)
})

// It changes nothing, so express-session saves nothing and only prolongs the session.
app.get('/read', (req, res) => {
  if (!req.session.user) return res.sendStatus(401)
  res.send(`${req.session.user} ${req.session.count}`)
})

app.get('/logout', (req, res, next) => {
  req.session.destroy((err) => (err ? next(err) : res.send('bye')))
})

app.listen(Number(process.argv[3]), process.argv[2])
