x-encamp: {spread: true}
