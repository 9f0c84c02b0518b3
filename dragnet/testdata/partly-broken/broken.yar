rule lost { condition: filesize > }
