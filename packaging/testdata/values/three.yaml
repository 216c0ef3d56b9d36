# The defaults.
image: {repository: lateral}
